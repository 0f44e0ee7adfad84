package bench

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// These benchmarks measure isolation: how much a call is slowed by other buckets, by deleted keys, and by keys that expire
// at the same time.

func bucketOf(b *testing.B, db *kv.DB, name string) *kv.Bucket {
	bucket, err := db.EnsureBucket(b.Context(), kv.Config{Bucket: name})
	require.NoError(b, err)
	return bucket
}

// numbered yields n keys with a value.
func numbered(n int) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for i := 0; i < n && yield(fmt.Sprintf("key.%08d", i), make([]byte, 100)); i++ {
		}
	}
}

// BenchmarkNeighbour opens a directory, and reads a key of a small bucket, alone and beside one with a million keys.
func BenchmarkNeighbour(b *testing.B) {
	for name, keys := range map[string]int{"none": 0, "million": size(1_000_000)} {
		dir := b.TempDir()
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(b, err)
		_, err = bucketOf(b, db, "small").PutString(b.Context(), "color", "red")
		require.NoError(b, err)
		_, err = bucketOf(b, db, "big").Load(b.Context(), numbered(keys))
		require.NoError(b, err)
		require.NoError(b, db.Close())
		b.Run("engine=kv/beside="+name, func(b *testing.B) {
			for b.Loop() {
				db, err := kv.Open(dir)
				require.NoError(b, err)
				_, err = bucketOf(b, db, "small").Get(b.Context(), "color")
				require.NoError(b, err)
				require.NoError(b, db.Close())
			}
		})
	}
}

// BenchmarkQueue finds the first open job of a queue, new or after 200,000 jobs that were deleted.
func BenchmarkQueue(b *testing.B) {
	for name, jobs := range map[string]int{"none": 0, "many": size(200_000)} {
		queue := bucketOf(b, kv.New(), "jobs")
		_, err := queue.PutString(b.Context(), "key.open", "")
		require.NoError(b, err)
		for key, value := range numbered(jobs) {
			_, err := queue.Put(b.Context(), key, value)
			require.NoError(b, err)
			_, err = queue.Delete(b.Context(), key)
			require.NoError(b, err)
		}
		for range queue.Keys(b.Context(), ">") { // sorts them
		}
		b.Run("engine=kv/by=watcher/finished="+name, func(b *testing.B) {
			for b.Loop() {
				w, err := queue.Watch(b.Context(), "key.>", kv.IgnoreDeletes())
				require.NoError(b, err)
				e, err := w.Next(b.Context())
				require.NoError(b, err)
				require.Equal(b, "key.open", e.Key)
				w.Stop()
			}
		})
		b.Run("engine=kv/by=listing/finished="+name, func(b *testing.B) {
			for b.Loop() {
				for e, err := range queue.Entries(b.Context(), "key.>", kv.Limit(1)) {
					require.NoError(b, err)
					require.Equal(b, "key.open", e.Key)
				}
			}
		})
	}
}

// BenchmarkStorm writes a key while 200,000 others expire, and reports how long the slowest write takes.
func BenchmarkStorm(b *testing.B) {
	keys := size(200_000)
	b.Run("engine=kv", func(b *testing.B) {
		for b.Loop() {
			db, err := kv.Open(b.TempDir(), kv.SyncNever())
			require.NoError(b, err)
			bucket := bucketOf(b, db, "sessions")
			_, err = bucket.Load(b.Context(), numbered(keys))
			require.NoError(b, err)
			cfg := bucket.Config()
			cfg.TTL = time.Millisecond
			ctx, stop := context.WithCancel(b.Context())
			done := make(chan error, 1)
			go func() {
				_, err := db.UpdateBucket(ctx, cfg)
				if err != nil {
					stop() // no key will expire
				}
				done <- err
			}()
			slowest := time.Duration(0)
			for left := keys; left > 1 && ctx.Err() == nil; {
				began := time.Now()
				_, err := bucket.Put(b.Context(), "hot", nil)
				require.NoError(b, err)
				slowest = max(slowest, time.Since(began))
				status, err := bucket.Status(b.Context())
				require.NoError(b, err)
				left = status.Values
			}
			require.NoError(b, <-done)
			stop()
			require.NoError(b, db.Close())
			b.ReportMetric(float64(slowest), "slowest-ns")
		}
	})
}

// BenchmarkErase writes a key and erases it, in a directory that is not synced.
func BenchmarkErase(b *testing.B) {
	b.Run("engine=kv", func(b *testing.B) {
		db, err := kv.Open(b.TempDir(), kv.SyncNever())
		require.NoError(b, err)
		bucket := bucketOf(b, db, "sessions")
		for b.Loop() {
			revision, err := bucket.PutString(b.Context(), "token", "secret")
			require.NoError(b, err)
			n, err := bucket.Erase(b.Context(), "token", revision)
			require.NoError(b, err)
			require.Equal(b, 1, n)
		}
		require.NoError(b, db.Close())
	})
}
