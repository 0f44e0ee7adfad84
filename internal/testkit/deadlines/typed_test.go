package deadlines_test

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/deadlines"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/typed"
)

type numbers = *typed.Bucket[int]

func onNumbers(f func(ctx, numbers) error) deadlines.Row {
	return onBucket(func(ctx ctx, b *kv.Bucket) error { return f(ctx, typed.New[int](b)) })
}

// onNumberWatcher watches the key whose values are numbers.
func onNumberWatcher(f func(ctx, *typed.Watcher[int]) error) deadlines.Row {
	return func(t *testing.T, env env) call {
		w, err := typed.New[int](env.Bucket).Watch(t.Context(), key)
		require.NoError(t, err)
		return func(ctx ctx) error { return f(ctx, w) }
	}
}

func allNumbers(b numbers) typed.Query[int, bool, int] {
	return indexOfNumbers(b).In(true)
}

func indexOfNumbers(b numbers) *typed.Index[int, bool, int] {
	return b.Map(key).Index(func(n int, add func(bool, int)) { add(true, n) })
}

var typedTable = deadlines.Table{
	"Bucket.Create": onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Create(ctx, "new", 0)) }),
	"Bucket.Edit": onNumbers(func(ctx ctx, b numbers) error {
		return errOf(b.Edit(ctx, key, func(typed.Entry[int]) (int, error) { return 0, nil }))
	}),
	"Bucket.Entries":     onNumbers(func(ctx ctx, b numbers) error { return drain(b.Entries(ctx, key)) }),
	"Bucket.EntriesAt":   onNumbers(func(ctx ctx, b numbers) error { return drain(b.EntriesAt(ctx, key, 1)) }),
	"Bucket.Get":         onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Get(ctx, key)) }),
	"Bucket.GetAt":       onNumbers(func(ctx ctx, b numbers) error { return errOf(b.GetAt(ctx, key, 1)) }),
	"Bucket.GetRevision": onNumbers(func(ctx ctx, b numbers) error { return errOf(b.GetRevision(ctx, key, 1)) }),
	"Bucket.History":     onNumbers(func(ctx ctx, b numbers) error { return errOf(b.History(ctx, key)) }),
	"Bucket.Load":        onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Load(ctx, maps.All(map[string]int{key: 0}))) }),
	"Bucket.Put":         onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Put(ctx, key, 0)) }),
	"Bucket.PutString":   onNumbers(func(ctx ctx, b numbers) error { return errOf(b.PutString(ctx, key, "0")) }),
	"Bucket.Transact": onNumbers(func(ctx ctx, b numbers) error {
		return errOf(b.Transact(ctx, func(tx *typed.Tx[int]) error { return tx.Put(key, 0) }))
	}),
	"Bucket.Update":        onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Update(ctx, key, 0, newest)) }),
	"Bucket.Watch":         onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Watch(ctx, key)) }),
	"Bucket.WatchFiltered": onNumbers(func(ctx ctx, b numbers) error { return errOf(b.WatchFiltered(ctx, []string{key})) }),

	"Map.All": onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Map(key).All(ctx)) }),
	"Map.Get": onNumbers(func(ctx ctx, b numbers) error {
		_, _, err := b.Map(key).Get(ctx, key)
		return err
	}),
	"Map.LastGood": onNumbers(func(ctx ctx, b numbers) error {
		_, _, err := b.Map(key).LastGood(ctx, key)
		return err
	}),

	"Query.Count":  onNumbers(func(ctx ctx, b numbers) error { return errOf(allNumbers(b).Count(ctx)) }),
	"Index.Groups": onNumbers(func(ctx ctx, b numbers) error { return drain(indexOfNumbers(b).Groups(ctx)) }),
	"Query.Rows":   onNumbers(func(ctx ctx, b numbers) error { return drain(allNumbers(b).Rows(ctx)) }),

	"Watcher.Events": onNumberWatcher(func(ctx ctx, w *typed.Watcher[int]) error { return drain(w.Events(ctx)) }),
	"Watcher.Next":   onNumberWatcher(func(ctx ctx, w *typed.Watcher[int]) error { return errOf(w.Next(ctx)) }),
}

func TestTyped(t *testing.T) {
	typedTable.RequireRows(t, deadlines.Exported(t, "../../../typed"))
	obstacles := deadlines.Obstacles()
	obstacles = testsize.Pick(obstacles[:1], obstacles) // package typed only passes its context on
	typedTable.Run(t, obstacles...)
}
