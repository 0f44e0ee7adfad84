package tests_test

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// After a peak the heap follows the live data, whether the bucket is then idle or busy.
func TestHeapAfterPeak(t *testing.T) {
	keys, limit := testsize.Pick(10_000, 40_000), testsize.Pick(200<<10, 400<<10)
	ctx := t.Context()
	name := func(i int) string { return fmt.Sprint("key.", i) }
	apply := func(b *kv.Bucket, op func(key string) kv.Op) {
		ops := make([]kv.Op, keys)
		for i := range ops {
			ops[i] = op(name(i))
		}
		require.NoError(t, errOf(b.Apply(ctx, ops...)))
	}
	fill := func(b *kv.Bucket) { apply(b, func(key string) kv.Op { return kv.PutOp(key, nil) }) }
	erase := func(b *kv.Bucket) { require.NoError(t, errOf(b.Erase(ctx, ">", math.MaxUint64))) }
	drain := func(w *kv.Watcher) *kv.Watcher {
		for more := true; more; {
			var err error
			_, more, err = w.Poll()
			require.NoError(t, err)
		}
		return w
	}
	churn := func(opts ...kv.WatchOption) func(*kv.Bucket) any {
		return func(b *kv.Bucket) any {
			w := watch(t, b, nil, opts...)
			for i := range keys {
				apitest.Put(t, b, name(i))
				require.NoError(t, errOf(b.Erase(ctx, name(i), math.MaxUint64)))
			}
			return w
		}
	}
	peaks := map[string]func(b *kv.Bucket) (kept any){
		"delivered removals": func(b *kv.Bucket) any {
			fill(b)
			w := watch(t, b, nil, kv.UpdatesOnly())
			erase(b)
			return drain(w)
		},
		"delivered queue": func(b *kv.Bucket) any {
			w := watch(t, b, nil, kv.UpdatesOnly(), kv.EveryRevision(keys))
			fill(b)
			erase(b)
			return drain(w)
		},
		"stopped watcher": func(b *kv.Bucket) any {
			fill(b)
			w := watch(t, b, nil)
			erase(b)
			w.Stop()
			return w
		},
		"observer": func(b *kv.Bucket) any {
			fill(b)
			stop, err := b.Observe(func(kv.Entry, uint64) {})
			require.NoError(t, err)
			erase(b)
			return stop
		},
		"unread watcher":        churn(),
		"unread updates":        churn(kv.UpdatesOnly()),
		"unread every revision": churn(kv.EveryRevision(10)),
		"purged after a listing": func(b *kv.Bucket) any {
			fill(b)
			require.NoError(t, apitest.LoopError(b.Keys(ctx, ">")))
			apply(b, func(key string) kv.Op { return kv.DeleteOp(key) })
			require.NoError(t, b.PurgeDeletes(ctx, 0))
			return nil
		},
		"erased prefix": func(b *kv.Bucket) any {
			fill(b)
			require.NoError(t, apitest.LoopError(b.Keys(ctx, ">")))
			require.NoError(t, errOf(b.Erase(ctx, "key.>", math.MaxUint64)))
			return nil
		},
		"many watchers": func(b *kv.Bucket) any {
			endless := context.Background() // others keep a map of their dependents
			var watchers []*kv.Watcher
			for i := range keys {
				w, err := b.WatchFiltered(endless, []string{name(i), "shared.>"})
				require.NoError(t, err)
				watchers = append(watchers, w)
			}
			for _, w := range watchers[1:] {
				w.Stop()
			}
			return watchers[0]
		},
		"copy": func(b *kv.Bucket) any {
			fill(b)
			c := b.Copy(">", func(kv.Entry) error { return nil }, func(string) error { return nil })
			c.Resume("", slices.Values(keysWithValue(t, b)))
			require.NoError(t, c.Update(ctx))
			erase(b)
			require.NoError(t, c.Update(ctx))
			return c
		},
		"copy with failures and resyncs": func(b *kv.Bucket) any {
			c := b.Copy(">", func(kv.Entry) error { return kv.ErrPositionLost }, nil)
			for i := range keys / 8 {
				key := name(i) + strings.Repeat("x", 200)
				apitest.Put(t, b, key)
				require.Error(t, c.Update(ctx))
				erase(b)
			}
			require.NoError(t, c.Update(ctx))
			return c
		},
	}
	for title, peak := range testsize.Some(peaks, "delivered removals", "unread watcher", "erased prefix") {
		t.Run(title, func(t *testing.T) {
			db := kv.New()
			defer db.Close()
			b := apitest.NewBucket(t, db, kv.Config{Bucket: "B"})
			before := heap()
			kept := peak(b)
			require.Less(t, heap()-before, int64(limit), "idle")
			for i := range 500 {
				apitest.Put(t, b, name(i%10))
			}
			require.Less(t, heap()-before, int64(limit), "busy")
			runtime.KeepAlive(kept)
		})
	}
}
