package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/revkv/kv"
)

// An incrementer adds one to a counter atomically.
type incrementer interface{ increment(key string) error }

func (e *kvEngine) increment(key string) error {
	_, err := e.bucket.Edit(context.Background(), key, func(old kv.Entry) ([]byte, error) { return add(old.Value, 1), nil })
	return err
}

func (b *bboltEngine) increment(key string) error {
	return b.commit(func(tx *bolt.Tx) error {
		bucket := tx.Bucket(bboltBucket)
		return bucket.Put(bytesOf(key), add(bucket.Get(bytesOf(key)), 1))
	})
}

// BenchmarkEdit increments one counter, with syncs. With 64 writers, bbolt uses Batch.
func BenchmarkEdit(b *testing.B) {
	const key = "visits"
	for _, sync := range []syncPolicy{syncAlways, syncSimulated} {
		for _, writers := range []int{1, 64} {
			b.Run(fmt.Sprintf("sync=%s/goroutines=%d", sync, writers), func(b *testing.B) {
				each(b, []string{"kv", "bbolt"}, func(b *testing.B, engine string) {
					t, err := newTrial(engines[engine], options{dir: b.TempDir(), sync: sync, writers: writers}, newDataset(0))
					require.NoError(b, err)
					require.NoError(b, t.put(key, make([]byte, 8)))
					var calls atomic.Int64
					measure(b, syncedSpan, writers, shared(t, writers, func(t *trial, w *worker) error {
						calls.Add(int64(w.ops))
						for range w.ops {
							if err := t.engine.(incrementer).increment(key); err != nil {
								return err
							}
						}
						return nil
					}))
					count, err := t.get(key)
					require.NoError(b, err)
					require.EqualValues(b, calls.Load(), binary.LittleEndian.Uint64(count))
					require.NoError(b, t.finish())
				})
			})
		}
	}
}
