package typed_test

import (
	"context"
	"fmt"
	"log"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// The module natskv compares random queries with listings, in each place: TestIndexMatchesAListing.

type task struct {
	Tags []string
	Due  float64
}

type (
	taskIndex = typed.Index[task, string, float64]
	taskQuery = typed.Query[task, string, float64]
)

func byTag(value task, add func(string, float64)) {
	for _, tag := range value.Tags {
		add(tag, value.Due)
	}
}

// A board is a bucket of tasks with a map.
type board struct {
	*testing.T
	db    *kv.DB
	tasks *typed.Bucket[task]
	m     *typed.Map[task]
}

func newBoard(t *testing.T) board {
	db := kv.New()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "tasks", History: 5})
	require.NoError(t, err)
	tasks := typed.New[task](b)
	return board{t, db, tasks, tasks.Map(">")}
}

func (b board) put(key string, due float64, tags ...string) {
	b.Helper()
	_, err := b.tasks.Put(b.Context(), key, task{tags, due})
	require.NoError(b, err)
}

func (b board) delete(key string) {
	b.Helper()
	_, err := b.tasks.Delete(b.Context(), key)
	require.NoError(b, err)
}

// list returns the keys that a query selects, separated by spaces, and checks Count against them.
func (b board) list(q taskQuery) (string, error) {
	b.Helper()
	var keys []string
	var last error
	for row, err := range q.Rows(b.Context()) {
		require.NoError(b, last, "an error is the last element")
		if last = err; err == nil {
			keys = append(keys, row.Key)
		}
	}
	n, err := q.Count(b.Context())
	require.Equal(b, last, err)
	require.Len(b, keys, n)
	return strings.Join(keys, " "), last
}

func (b board) lists(want string, q taskQuery) {
	b.Helper()
	got, err := b.list(q)
	require.NoError(b, err)
	require.Equal(b, want, got)
}

func TestQuerySelects(t *testing.T) {
	b := newBoard(t)
	b.put("d", 2, "x", "x")
	b.put("c", 2, "x", "y")
	b.put("e", 3, "x")
	b.put("b", 0, "x")
	b.put("a", -1, "x")
	b.put("untagged", 1)
	x := b.m.Index(byTag)
	all := x.In("x")

	b.lists("a b c d e", all)
	b.lists("c", x.In("y"))
	b.lists("", x.In("unknown").Between(0, 9).After(1, "a").Reverse())
	b.lists("e d c b a", all.Reverse())
	b.lists("b c d", all.Between(0, 3))
	b.lists("", all.Between(2, 2))
	b.lists("d c", all.Limit(2).Between(0, 3).Reverse())
	b.lists("a b c d e", all.Limit(math.MaxInt))
	b.lists("d e", all.After(2, "c"))
	b.lists("c d e", all.After(0, "b"))
	b.lists("c b a", all.After(2, "d").Reverse())
	b.lists("c d e", all.After(1, "gone"))
	b.lists("c d", all.After(-5, "a").Between(1, 3))
	b.lists("", all.After(3, "a").Between(0, 1))
	b.lists("", all.After(-1, "a").Between(2, 4).Reverse())
	b.lists("a b", all.After(0, "").Limit(2))
	b.lists("e d", all.After(0, "").Limit(2).Reverse())
	b.lists("a b", all.After(99, "").Limit(2))
	b.lists("e d", all.After(-99, "").Limit(2).Reverse())
	b.lists("d c", all.After(math.NaN(), "").Between(1, 3).Reverse())

	for _, invalid := range []taskQuery{all.Limit(0), all.Limit(-1), all.Between(2, 1)} {
		keys, err := b.list(invalid)
		require.ErrorIs(t, err, kv.ErrInvalidOption)
		require.Empty(t, keys)
	}
	b.put("f", 4, "x")
	var noContext context.Context
	_, err := all.Count(noContext)
	require.ErrorIs(t, err, kv.ErrInvalidOption)
}

func TestRowAppearsOnceForEachOrder(t *testing.T) {
	b := newBoard(t)
	x := b.m.Index(func(value task, add func(string, float64)) {
		add("", value.Due)
		add("", value.Due+10)
		add("", value.Due)
	})
	b.put("a", 1)
	b.lists("a a", x.In(""))
	b.put("b", 2)
	b.lists("a b a b", x.In(""))
	b.delete("a")
	b.lists("b b", x.In(""))
}

func TestQueryListsSeveralLeavesInReverse(t *testing.T) {
	b := newBoard(t)
	var keys []string
	for i := range 100 {
		keys = append(keys, fmt.Sprint(i))
		b.put(keys[i], float64(-i), "x")
	}
	b.lists(strings.Join(keys, " "), b.m.Index(byTag).In("x").Reverse())
}

func TestRowForgetsTheGroupThatItHasLeft(t *testing.T) {
	b := newBoard(t)
	x := b.m.Index(byTag).In("x")
	b.put("a", 1, "x")
	b.lists("a", x)
	b.put("a", 1, "y")
	b.lists("", x)
	b.put("b", 1, "x")
	b.lists("b", x)
	b.delete("a")
	b.lists("b", x)
}

func TestLoopOverRowsReadsASnapshotWhileItWrites(t *testing.T) {
	const n = 200 // several leaves
	b := newBoard(t)
	x := b.m.Index(byTag)
	for i := range n {
		b.put(fmt.Sprint(i), float64(i), "open")
	}
	seen := 0
	for row, err := range x.In("open").Rows(t.Context()) {
		require.NoError(t, err)
		require.Equal(t, typed.Row[task]{Key: fmt.Sprint(seen), Revision: uint64(seen + 1), Value: task{[]string{"open"}, float64(seen)}}, row)
		seen++
		b.delete(fmt.Sprint(n - seen))
		b.put("new"+row.Key, row.Value.Due+0.5, "open")
		count, err := x.In("open").Count(t.Context()) // updates the index
		require.NoError(t, err)
		require.Equal(t, n, count)
	}
	require.Equal(t, n, seen)
}

func TestIndexFollowsExpiryEvictionAndARecreatedBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := newBoard(t), t.Context()
		all := b.m.Index(byTag).In("x")
		b.put("a", 1, "x")
		_, err := b.tasks.Put(ctx, "b", task{Tags: []string{"x"}}, kv.KeyTTL(time.Second))
		require.NoError(t, err)
		b.lists("b a", all)
		time.Sleep(time.Second)
		b.lists("a", all)

		require.NoError(t, b.db.DeleteBucket(ctx, "tasks"))
		keys, err := b.list(all)
		require.ErrorIs(t, err, kv.ErrBucketDeleted)
		require.Empty(t, keys)

		cache, err := b.db.CreateBucket(ctx, kv.Config{Bucket: "tasks", MaxBytes: 1000, Evict: true})
		require.NoError(t, err)
		b.tasks = typed.New[task](cache)
		for i := range 50 {
			b.put(fmt.Sprintf("%02d", i), 0, "x")
			var want []string
			for key, err := range cache.Keys(ctx, ">") {
				require.NoError(t, err)
				want = append(want, key)
			}
			b.lists(strings.Join(want, " "), all)
		}
		_, err = cache.Get(ctx, "00")
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
	})
}

func TestRemovedRowIsFreedWhateverItsPlaceHasBecome(t *testing.T) {
	const n = 100
	b := newBoard(t)
	ticks := 0.0
	indexes := []*taskIndex{
		b.m.Index(byTag),
		b.m.Index(func(_ task, add func(string, float64)) { ticks++; add("x", ticks) }),
		b.m.Index(func(_ task, add func(string, float64)) { add("x", math.NaN()) }),
	}
	inNaN := b.m.Index(func(_ task, add func(float64, int)) { add(math.NaN(), 0) })
	for i := range n {
		b.put(fmt.Sprint(i), float64(i), "x", "y")
	}
	var removed []weak.Pointer[string]
	for row, err := range indexes[0].In("x").Limit(n - 1).Rows(t.Context()) {
		require.NoError(t, err)
		row.Value.Tags[0] = "changed by a reader"
		removed = append(removed, weak.Make(&row.Value.Tags[0]))
		b.delete(row.Key)
	}
	for _, x := range indexes {
		b.lists(fmt.Sprint(n-1), x.In("x"))
	}
	runtime.GC()
	for _, tags := range removed {
		require.Nil(t, tags.Value())
	}
	runtime.KeepAlive(inNaN)
}

func TestPanicOfAnIndexFunctionEndsWithItsValue(t *testing.T) {
	fragile := func(value task, add func(string, float64)) {
		add("all", value.Due)
		add(value.Tags[0], value.Due)
	}
	for name, test := range map[string]struct {
		isBuilt bool
		repair  func(board)
		want    string
	}{
		"rewritten before the build": {false, func(b board) { b.put("bad", 2, "x") }, "a bad c"},
		"removed before the build":   {false, func(b board) { b.delete("bad") }, "a c"},
		"rewritten":                  {true, func(b board) { b.put("bad", 2, "x") }, "a bad c"},
		"removed":                    {true, func(b board) { b.delete("bad") }, "a c"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBoard(t)
			before, x, after := b.m.Index(byTag), b.m.Index(fragile), b.m.Index(byTag)
			b.put("a", 1, "x")
			b.put("bad", 9, "x")
			if test.isBuilt {
				b.lists("a bad", x.In("all"))
			}
			b.put("bad", 0)
			b.put("c", 3, "x")
			for range 2 {
				require.Panics(t, func() { _, _ = b.list(x.In("all")) })
				require.Panics(t, func() { _, _, _ = b.m.Get(t.Context(), "a") })
			}
			test.repair(b)
			for _, q := range []taskQuery{x.In("all"), x.In("x"), before.In("x"), after.In("x")} {
				b.lists(test.want, q)
			}
		})
	}
}

func TestQueryReportsTheFirstInvalidValueAfterItsRows(t *testing.T) {
	b := newBoard(t)
	all := b.m.Index(byTag).In("x")
	for _, key := range []string{"a", "b", "c"} {
		b.put(key, 0, "x")
	}
	b.lists("a b c", all)
	for _, key := range []string{"c", "b"} {
		_, err := b.tasks.Bucket.PutString(t.Context(), key, "not JSON")
		require.NoError(t, err)
	}
	for _, key := range []string{"b", "c"} {
		keys, err := b.list(all.Limit(1))
		require.Equal(t, "a", keys)
		var invalid *typed.ValueError
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, key, invalid.Key)
		for range all.Rows(t.Context()) {
			break // no error follows
		}
		b.delete(key)
	}
	b.lists("a", all)
}

// Each batch moves two keys together, so a query that shows half of one finds an odd number.
func TestQueriesBesideWritersSeeWholeBatches(t *testing.T) {
	const pairs, writes = 60, 300
	b, ctx := newBoard(t), t.Context()
	move := func(pair int, tag string) {
		_, err := b.tasks.Transact(ctx, func(tx *typed.Tx[task]) error {
			value := task{[]string{tag, "all"}, float64(pair)}
			assert.NoError(t, tx.Put(fmt.Sprint(pair, ".a"), value))
			return tx.Put(fmt.Sprint(pair, ".b"), value)
		})
		assert.NoError(t, err)
	}
	for pair := range pairs {
		move(pair, "x")
	}
	var writers, readers sync.WaitGroup
	var isDone atomic.Bool
	for writer := range 2 {
		writers.Go(func() {
			for i := range writes {
				move((7*i+writer)%pairs, []string{"x", "y", "z"}[(i+i/pairs)%3])
				runtime.Gosched()
			}
		})
	}
	for range 3 {
		readers.Go(func() {
			x := b.m.Index(byTag) // beside the other readers
			for isLast := false; !isLast; {
				isLast = isDone.Load()
				var rows []typed.Row[task]
				for row, err := range x.In("x").Rows(ctx) {
					assert.NoError(t, err)
					rows = append(rows, row)
					runtime.Gosched()
				}
				for pair := range slices.Chunk(rows, 2) {
					assert.True(t, len(pair) == 2 && pair[0].Revision+1 == pair[1].Revision, "%v", pair)
				}
				n, err := x.In("all").Count(ctx)
				assert.NoError(t, err)
				assert.Equal(t, 2*pairs, n)
			}
		})
	}
	writers.Wait()
	isDone.Store(true)
	readers.Wait()
}

func TestIndexPrintsNoContent(t *testing.T) {
	b := newBoard(t)
	x := b.m.Index(byTag)
	b.put("a", 1, "secret")
	b.lists("a", x.In("secret"))
	require.Equal(t, `typed.Index("tasks") typed.Index("tasks") typed.Index("tasks")`, fmt.Sprintf("%v %#v %v", x, x, x.LogValue()))
	require.Equal(t, "<nil>", fmt.Sprint((*taskIndex)(nil)))
	require.Equal(t, "<nil>", new(taskIndex).String())
}

func ExampleMap_Index() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "cities"})
	if err != nil {
		log.Fatal(err)
	}
	cities := typed.New[string](b)
	for user, city := range map[string]string{"ann": "Oslo", "bob": "Rome", "cy": "Oslo"} {
		if _, err := cities.Put(ctx, user, city); err != nil {
			log.Fatal(err)
		}
	}

	byCity := cities.Map(">").Index(func(city string, add func(string, int)) { add(city, 0) })
	for row, err := range byCity.In("Oslo").Rows(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(row.Key, row.Value)
	}
	// Output:
	// ann Oslo
	// cy Oslo
}
