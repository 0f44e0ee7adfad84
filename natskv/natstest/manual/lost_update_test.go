package manual

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

func incrementTwice(t *testing.T, call string, increment func(context.Context, *kv.Bucket) error) string {
	open := func(js jetstream.JetStream) *kv.Bucket {
		db, err := natskv.OpenCluster(t.Context(), js)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "counters"})
		require.NoError(t, err)
		return b
	}
	js := natskvtest.JetStream(t)
	bob := open(js)
	write := func() { require.NoError(t, increment(t.Context(), bob)) }
	ann := open(faults.JetStream(js, faults.Nth(1, call, faults.Before(write))))

	require.NoError(t, increment(t.Context(), ann))
	visits, err := ann.Get(t.Context(), "visits")
	require.NoError(t, err)
	return string(visits.Value)
}

func plusOne(old kv.Entry) []byte {
	n, _ := strconv.Atoi(string(old.Value)) // 0 if there is no value yet
	return strconv.AppendInt(nil, int64(n+1), 10)
}

func TestGetAndPutLoseAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads := 0
		visits := incrementTwice(t, "Put visits", func(ctx context.Context, b *kv.Bucket) error {
			old, err := b.Get(ctx, "visits")
			require.ErrorIs(t, err, kv.ErrKeyNotFound)
			reads++
			_, err = b.Put(ctx, "visits", plusOne(old))
			return err
		})
		require.Equal(t, 2, reads)
		require.Equal(t, "1", visits)
	})
}

func TestEditLosesNoUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		visits := incrementTwice(t, "Commit visits", func(ctx context.Context, b *kv.Bucket) error {
			_, err := b.Edit(ctx, "visits", func(old kv.Entry) ([]byte, error) { return plusOne(old), nil })
			return err
		})
		require.Equal(t, "2", visits)
	})
}
