package proof

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/storetest"
)

// The engine processes many keys in batches, and changes its algorithms at certain sizes. Random
// operations do not reach those sizes.

func createBucket(t *testing.T, db *kv.DB) *kv.Bucket {
	t.Helper()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: kvtest.DefaultBucket, History: 2})
	require.NoError(t, err)
	return b
}

// nthKey returns a key with one of four prefixes.
func nthKey(i int) string { return fmt.Sprintf("k.%d.%d", i%4, i) }

// apply writes every step-th of n keys in one batch.
func apply(t *testing.T, b *kv.Bucket, n, step int, op func(key string) kv.Op) {
	t.Helper()
	var ops []kv.Op
	for i := 0; i < n; i += step {
		ops = append(ops, op(nthKey(i)))
	}
	_, err := b.Apply(t.Context(), ops...)
	require.NoError(t, err)
}

func putEmpty(key string) kv.Op { return kv.PutOp(key, nil) }

// A watcher delivers each of many keys before CaughtUp, even if the key is overwritten first.
func TestWatchManyKeys(t *testing.T) {
	const n = 20000
	for pattern, matching := range map[string]int{">": n, "k.>": n, "k.1.>": n / 4, "*.*.19999": 1} {
		b := createBucket(t, kv.New())
		apply(t, b, n, 1, putEmpty)
		w, err := b.Watch(t.Context(), pattern)
		require.NoError(t, err)
		delivered := map[string]bool{}
		last := uint64(0)
		for e, err := range w.Events(t.Context()) {
			require.NoError(t, err)
			if e.CaughtUp {
				break
			}
			require.Greater(t, e.Revision, last)
			last = e.Revision
			delivered[e.Key] = true
			if len(delivered) == 100 {
				for range 2 { // twice, so that the first revision is not kept
					apply(t, b, n, 3, putEmpty)
				}
			}
		}
		require.Len(t, delivered, matching, pattern)
		w.Stop()
	}
}

// PurgeDeletes removes many keys, and never a key that is written concurrently.
func TestPurgeManyKeys(t *testing.T) {
	const n = 6000
	for name, open := range busy {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := createBucket(t, open(t).DB())
				apply(t, b, n, 1, func(key string) kv.Op { return kv.DeleteOp(key) })
				var running sync.WaitGroup
				running.Go(func() {
					for i := 0; i < n; i += 20 {
						_, _ = b.Put(context.Background(), nthKey(i), nil)
					}
				})
				require.NoError(t, b.PurgeDeletes(t.Context(), 0))
				running.Wait()
				require.NoError(t, b.PurgeDeletes(t.Context(), 0))
				live := 0
				for _, err := range b.Keys(t.Context(), ">") {
					require.NoError(t, err)
					live++
				}
				st, err := b.Status(t.Context())
				require.NoError(t, err)
				require.Equal(t, []int{n / 20, n / 20}, []int{live, st.Keys})
			})
		})
	}
}

// A batch becomes visible atomically. When a watcher has delivered its first revision, its last
// revision is readable.
func TestLargeBatches(t *testing.T) {
	const keys = 1000
	batches := testsize.Pick[uint64](5, 50)
	first, last := nthKey(0), nthKey(keys-1)
	for name, open := range busy {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := createBucket(t, open(t).DB())
				apply(t, b, keys, 1, putEmpty)
				w, err := b.Watch(t.Context(), first, kv.UpdatesOnly())
				require.NoError(t, err)
				defer w.Stop()
				var done atomic.Bool
				var running sync.WaitGroup
				running.Go(func() {
					defer done.Store(true)
					for range batches {
						apply(t, b, keys, 1, putEmpty)
					}
				})
				batch := func(e kv.Entry) uint64 { return (e.Revision - 1) / keys }
				running.Go(func() {
					for seen := uint64(0); seen < batches; {
						event, _ := w.Next(context.Background())
						seen = batch(event.Entry)
						e, _ := b.Get(context.Background(), last)
						assert.GreaterOrEqual(t, batch(e), seen)
					}
				})
				for seen := uint64(0); !done.Load(); runtime.Gosched() { // the writer may need this processor
					for _, key := range []string{first, last} {
						e, err := b.Get(t.Context(), key)
						if err != nil || batch(e) < seen {
							t.Errorf("%s is from batch %d, another key was from %d: %v", key, batch(e), seen, err)
						}
						seen = batch(e)
					}
				}
				running.Wait()
			})
		})
	}
}

// The engine keeps no value that the store keeps.
func TestValuesStayInTheStore(t *testing.T) {
	db, err := kv.OpenBackend(storetest.NewValueDisk().MustOpen())
	require.NoError(t, err)
	b := createBucket(t, db)
	value := make([]byte, 1<<16)
	p := weak.Make(&value[0])
	_, err = b.Put(t.Context(), "k", value)
	require.NoError(t, err)
	value = nil
	runtime.GC()
	require.Nil(t, p.Value())
	require.NoError(t, db.Close())
}
