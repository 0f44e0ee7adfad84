package adapter_test

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// goroutines returns the number of goroutines in the bubble.
func goroutines() int {
	synctest.Wait()
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	return len(regexp.MustCompile(`(?m)^goroutine .*synctest bubble`).FindAll(stacks, -1))
}

// Calls without a watcher or a long listing leave no goroutine.
func TestCallsLeaveNoGoroutine(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		before := goroutines()
		ctx := t.Context()
		js := natskv.New(db)
		b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", History: 3, LimitMarkerTTL: time.Second})
		require.NoError(t, err)
		gone := newBucket(t, db, jetstream.KeyValueConfig{Bucket: "gone"})
		require.NoError(t, js.DeleteKeyValue(ctx, "gone"))
		for name, call := range map[string]func() error{
			"Put":             func() error { _, err := b.Put(ctx, "k", nil); return err },
			"Update":          func() error { _, err := b.Update(ctx, "k", nil, 7); return err },
			"Create":          func() error { _, err := b.Create(ctx, "t", nil, jetstream.KeyTTL(time.Hour)); return err },
			"Delete":          func() error { return b.Delete(ctx, "k") },
			"Purge":           func() error { return b.Purge(ctx, "k", jetstream.PurgeTTL(time.Hour)) },
			"PurgeDeletes":    func() error { return b.PurgeDeletes(ctx) },
			"Get":             func() error { _, err := b.Get(ctx, "k"); return err },
			"GetRevision":     func() error { _, err := b.GetRevision(ctx, "k", 1); return err },
			"History":         func() error { _, err := b.History(ctx, "k"); return err },
			"History of all":  func() error { _, err := b.History(ctx, ">"); return err },
			"Keys":            func() error { _, err := b.Keys(ctx, jetstream.IncludeHistory()); return err },
			"Status":          func() error { _, err := b.Status(ctx); return err },
			"KeyValueStores":  func() error { return js.KeyValueStores(ctx).Error() },
			"UpdateKeyValue":  func() error { _, err := js.UpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"}); return err },
			"no such pattern": func() error { _, err := b.Watch(ctx, ".."); return err },
			"no such bucket":  func() error { _, err := gone.Put(ctx, "k", nil); return err },
			"no such watch":   func() error { _, err := gone.WatchAll(ctx); return err },
		} {
			for range 3 {
				_ = call() // whether it succeeds or not
			}
			require.Equal(t, before, goroutines(), name)
		}
	})
}

// Open watchers with the same patterns and options have one goroutine.
func TestGoroutines(t *testing.T) {
	const open = 5
	for _, ending := range []string{"Stop", "context", "Close", "DeleteKeyValue"} {
		t.Run(ending, func(t *testing.T) {
			inBubbles(t, func(t *testing.T, db *kv.DB) {
				before := goroutines()
				b := newBucket(t, db, jetstream.KeyValueConfig{})
				for i := range 300 {
					play(t, b, fmt.Sprint("k", i))
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var stops []func() error
				for range open {
					stops = append(stops, watchAll(t, ctx, b))
				}
				require.Equal(t, before+1, goroutines())
				_, err := b.Watch(ctx, "k.*")
				require.NoError(t, err)
				require.Equal(t, before+2, goroutines())
				require.NoError(t, stops[0]())
				require.Equal(t, before+2, goroutines())
				switch ending {
				case "Stop":
					for _, stop := range stops {
						_ = stop()
					}
					require.Equal(t, before+1, goroutines())
					cancel()
				case "context":
					cancel()
				case "Close":
					require.NoError(t, db.Close())
				case "DeleteKeyValue":
					require.NoError(t, natskv.New(db).DeleteKeyValue(t.Context(), "B"))
				}
				require.Equal(t, before, goroutines())
			})
		})
	}
}

// watchAll starts a watcher and returns a function to stop it.
func watchAll(t *testing.T, ctx context.Context, b jetstream.KeyValue) (stop func() error) {
	t.Helper()
	w, err := b.WatchAll(ctx, jetstream.UpdatesOnly())
	require.NoError(t, err)
	return w.Stop
}

// A lister has no goroutine, so it needs no Stop.
func TestListersHaveNoGoroutine(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		before := goroutines()
		b := newBucket(t, db, jetstream.KeyValueConfig{})
		for i := range 300 {
			play(t, b, fmt.Sprint("k", i))
		}
		_, err := b.ListKeys(t.Context())
		require.NoError(t, err)
		_, err = b.ListKeysFiltered(t.Context(), "k1", "k2")
		require.NoError(t, err)
		require.Equal(t, before, goroutines())
	})
}
