package tests_test

import (
	"fmt"
	"iter"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

// counted yields n keys, and overwrites each value when the loop continues.
func counted(n int) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		var buffer []byte
		for i := range n {
			buffer = fmt.Appendf(buffer[:0], "value %d", i)
			if !yield(fmt.Sprintf("key.%d", i), buffer) {
				return
			}
			clear(buffer)
		}
	}
}

func TestLoad(t *testing.T) {
	const n = 5000 // several batches
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	written, err := b.Load(t.Context(), counted(n))
	require.NoError(t, err)
	require.Equal(t, n, written)
	for i := range n {
		e, err := b.Get(t.Context(), fmt.Sprintf("key.%d", i))
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("value %d", i), string(e.Value))
		require.EqualValues(t, i+1, e.Revision, "keys are written in their order")
	}
}

// Keys that come twice, in one batch or in two.
func TestLoadTwice(t *testing.T) {
	twice := func(distance int) iter.Seq2[string, []byte] {
		return func(yield func(string, []byte) bool) {
			yield("a", []byte("first"))
			for key, value := range counted(distance) {
				yield(key, value)
			}
			yield("a", []byte("last"))
		}
	}
	for _, distance := range []int{0, 3000} {
		for want, opts := range map[string][]kv.LoadOption{"last": {nil}, "first": {kv.KeepExisting()}} {
			b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
			require.NoError(t, err)
			_, err = b.Load(t.Context(), twice(distance), opts...)
			require.NoError(t, err)
			e, err := b.Get(t.Context(), "a")
			require.NoError(t, err)
			require.Equal(t, want, string(e.Value), "%d keys between", distance)
		}
	}
}

func TestLoadKeepsExisting(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	for _, key := range []string{"kept", "deleted"} {
		_, err = b.PutString(t.Context(), key, "old")
		require.NoError(t, err)
	}
	_, err = b.Delete(t.Context(), "deleted")
	require.NoError(t, err)
	written, err := b.Load(t.Context(), maps.All(map[string][]byte{"kept": nil, "deleted": nil, "new": nil}), kv.KeepExisting())
	require.NoError(t, err)
	require.Equal(t, 2, written)
	e, err := b.Get(t.Context(), "kept")
	require.NoError(t, err)
	require.Equal(t, "old", string(e.Value))
}

// Loading the same pairs again keeps the history, and the TTL of a key is renewed.
func TestLoadOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "settings", History: 3})
		require.NoError(t, err)
		pairs := map[string][]byte{"color": []byte("red"), "empty": {}, "lease": []byte("node-1"), "size": []byte("42")}
		_, err = b.Load(t.Context(), maps.All(pairs), kv.OnlyChanges())
		require.NoError(t, err)
		_, err = b.Put(t.Context(), "lease", []byte("node-1"), kv.KeyTTL(time.Minute))
		require.NoError(t, err)
		pairs["size"] = []byte("43")
		written, err := b.Load(t.Context(), maps.All(pairs), kv.OnlyChanges())
		require.NoError(t, err)
		require.Equal(t, 2, written)
		time.Sleep(time.Hour)
		for key, value := range pairs {
			e, err := b.Get(t.Context(), key)
			require.NoError(t, err, key)
			require.Equal(t, value, e.Value)
		}
		history, err := b.History(t.Context(), "color")
		require.NoError(t, err)
		require.Len(t, history, 1)
	})
}

// A rejected key rejects its batch, and the error is that of Put.
func TestLoadInvalid(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	written, err := b.Load(t.Context(), func(yield func(string, []byte) bool) {
		_ = yield("a", nil) && yield("not a key", nil)
	})
	require.Zero(t, written)
	invalid, ok := err.(*kv.KeyError)
	require.True(t, ok, "%v", err)
	require.Equal(t, "not a key", invalid.Key)
	_, err = b.Get(t.Context(), "a")
	require.ErrorIs(t, err, kv.ErrKeyNotFound)
	_, err = b.Load(t.Context(), nil)
	require.ErrorIs(t, err, kv.ErrInvalidOption)
}

func BenchmarkLoad(b *testing.B) {
	const n = 100_000
	for b.Loop() {
		db, err := kv.Open(b.TempDir())
		require.NoError(b, err)
		bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: "B"})
		require.NoError(b, err)
		written, err := bucket.Load(b.Context(), counted(n))
		require.NoError(b, err)
		require.Equal(b, n, written)
		require.NoError(b, db.Close())
	}
	b.ReportMetric(float64(b.N*n)/b.Elapsed().Seconds(), "keys/s")
}

func TestLoadWritesALargeValueBeforeItsBufferIsReused(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{MaxValueSize: 1 << 20})
	keys, buffer := []string{"first", "second"}, make([]byte, 1<<20)
	_, err := b.Load(t.Context(), func(yield func(string, []byte) bool) {
		for _, key := range keys {
			buffer[0] = key[0]
			require.True(t, yield(key, buffer))
			buffer[0] = 0
		}
	})
	require.NoError(t, err)
	for _, key := range keys {
		e, err := b.Get(t.Context(), key)
		require.NoError(t, err)
		require.Equal(t, key[0], e.Value[0])
	}
}
