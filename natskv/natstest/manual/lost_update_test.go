package manual

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

func plusOne(old kv.Entry) []byte {
	n, _ := strconv.Atoi(string(old.Value)) // 0 if there is no value yet
	return strconv.AppendInt(nil, int64(n+1), 10)
}

func TestGetAndPutLoseAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b *kv.Bucket
		rival := func() { _, _ = b.PutString(t.Context(), "visits", "10") }
		db := natskvtest.Cluster(t, faults.Nth(1, "Put visits", faults.Before(rival)))
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "counters"})
		require.NoError(t, err)

		old, err := b.Get(t.Context(), "visits")
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
		require.NoError(t, errOf(b.Put(t.Context(), "visits", plusOne(old))))
		require.Equal(t, []string{"1"}, values(t, b, "visits"))
	})
}

func TestEditLosesNoUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b *kv.Bucket
		rival := func() { _, _ = b.PutString(t.Context(), "visits", "10") }
		db := natskvtest.Cluster(t, faults.Nth(1, "Commit visits", faults.Before(rival)))
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "counters"})
		require.NoError(t, err)

		_, err = b.Edit(t.Context(), "visits", func(old kv.Entry) ([]byte, error) { return plusOne(old), nil })
		require.NoError(t, err)
		require.Equal(t, []string{"11"}, values(t, b, "visits"))
	})
}

func TestStaleReadNeedsASecondDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := natskvtest.JetStream(t)
		lagging := faults.JetStream(js, faults.Expect(t, faults.Nth(1, "Event price", faults.Delay(time.Minute))))
		writer, reader := bucket(t, openCluster(t, js), kv.Config{}), bucket(t, openCluster(t, lagging), kv.Config{})
		put(t, writer, "price", "3")
		synctest.Wait()
		require.Empty(t, values(t, reader, "price"))
		time.Sleep(2 * time.Minute)
		require.Equal(t, []string{"3"}, values(t, reader, "price"))
	})
}
