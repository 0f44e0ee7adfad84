package manual

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

// incrementBesideRival returns the counter after another write has come before a call of increment.
func incrementBesideRival(t *testing.T, call string, increment func(context.Context, *kv.Bucket) error) []string {
	var b *kv.Bucket
	rival := func() { _, _ = b.PutString(t.Context(), "visits", "10") }
	db := natskvtest.Cluster(t, faults.Nth(1, call, faults.Before(rival)))
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "counters"})
	require.NoError(t, err)
	require.NoError(t, increment(t.Context(), b))
	return values(t, b, "visits")
}

func plusOne(old kv.Entry) []byte {
	n, _ := strconv.Atoi(string(old.Value)) // 0 if there is no value yet
	return strconv.AppendInt(nil, int64(n+1), 10)
}

func TestGetAndPutLoseAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		visits := incrementBesideRival(t, "Put visits", func(ctx context.Context, b *kv.Bucket) error {
			old, err := b.Get(ctx, "visits")
			require.ErrorIs(t, err, kv.ErrKeyNotFound)
			_, err = b.Put(ctx, "visits", plusOne(old))
			return err
		})
		require.Equal(t, []string{"1"}, visits)
	})
}

func TestEditLosesNoUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		visits := incrementBesideRival(t, "Commit visits", func(ctx context.Context, b *kv.Bucket) error {
			_, err := b.Edit(ctx, "visits", func(old kv.Entry) ([]byte, error) { return plusOne(old), nil })
			return err
		})
		require.Equal(t, []string{"11"}, visits)
	})
}

func TestStaleReadNeedsASecondDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := natskvtest.JetStream(t)
		lagging := faults.JetStream(js, faults.Nth(1, "Event price", faults.Delay(time.Minute)))
		writer, reader := bucket(t, openCluster(t, js), kv.Config{}), bucket(t, openCluster(t, lagging), kv.Config{})
		put(t, writer, "price", "3")
		synctest.Wait()
		require.Empty(t, values(t, reader, "price"))
		time.Sleep(2 * time.Minute)
		require.Equal(t, []string{"3"}, values(t, reader, "price"))
	})
}
