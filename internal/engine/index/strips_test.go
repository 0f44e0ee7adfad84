package index

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
)

// piledTree returns a tree of keys whose piles are not sorted yet.
func piledTree(keys []string, piles int) tree {
	x := newPackingIndex(1, policy{batch: 1, piles: piles})
	load(x, stored(keys...)...)
	x.startPackingAt(0)
	return snapshotOf(x).dealToPiles(valueTree, len(keys), x.table.packed.Load())
}

// requireStrips checks the items of a tree of strips. It sorts all piles.
func requireStrips(t *testing.T, tr tree) {
	piles := 0
	logsOf(tr).Ascend(func(it item) bool {
		if stripOf(it).pile != nil {
			piles++
		}
		return stripOf(it).parts(false, func(keys []string) bool {
			require.True(t, it.key == "" || it.key == keys[0], "the item %q has the strip %q", it.key, keys)
			it.key = ""
			require.LessOrEqual(t, len(keys), maxStrip)
			require.Empty(t, strings.Join(keys[len(keys):cap(keys)], ""), "the array keeps a name")
			return true
		})
	})
	require.EqualValues(t, piles, tr.strips.piles.Load())
}

func TestStripsAgreeWithASortedList(t *testing.T) {
	for seed := range testsize.Scale[uint64](20, 200, 200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		prefixes := []string{"", "a.", "a.commonprefix.", strings.Repeat("b", maxShortKey-2)}[rng.IntN(4):]
		newKey := func() string { return fmt.Sprint(prefixes[rng.IntN(len(prefixes))], rng.IntN(400)) }
		requireKeys := func(tr tree, all []string) {
			r := Range{Pattern: subject.All, Reverse: rng.IntN(2) == 0}
			if rng.IntN(4) > 0 {
				r.After = newKey()
			}
			var want, got []string
			for _, key := range all {
				if r.Contains(key) {
					want = append(want, key)
				}
			}
			if r.Reverse {
				slices.Reverse(want)
			}
			limit := 1 + rng.IntN(1<<rng.IntN(12))
			r.walk(tr, func(it item) bool {
				got = append(got, it.key)
				return len(got) < limit
			})
			require.Equal(t, want[:min(limit, len(want))], got, "seed %d, %+v", seed, r)
		}

		keys := map[string]bool{}
		for range rng.IntN(600) {
			keys[newKey()] = true
		}
		before := slices.Sorted(maps.Keys(keys))
		original := piledTree(before, 1<<rng.IntN(7))
		changed := cloneTree(original)
		for range 30 {
			inserts := rng.IntN(5)
			for range rng.IntN(1 << rng.IntN(9)) {
				if key := newKey(); rng.IntN(4) < inserts {
					keys[key] = true
					changed.ReplaceOrInsert(item{key: key})
				} else {
					delete(keys, key)
					changed.Delete(item{key: key})
				}
			}
			now := slices.Sorted(maps.Keys(keys))
			requireKeys(changed, now)
			requireKeys(original, before)
			require.Equal(t, len(keys) == 0, changed.isEmpty())
			if rng.IntN(5) == 0 {
				original, before, changed = changed, now, cloneTree(changed)
			}
		}
		requireStrips(t, changed)
		requireStrips(t, original)
	}
}

func TestPilesHaveKeysOfAnyShapeInOrder(t *testing.T) {
	for _, shape := range keyShapes {
		var want, got []string
		for _, it := range shape.items(3000) {
			want = append(want, it.key)
		}
		slices.Sort(want)
		want = slices.Compact(want)
		piledTree(want, 15).ascendStrips("", func(it item) bool {
			got = append(got, it.key)
			return true
		})
		require.Equal(t, want, got, shape.name)
	}
}

func TestAllPilesAreCutWithoutAFurtherRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, keys := newPackingIndex(1, atOncePolicy), numbered(500)
		load(x, stored(keys...)...)
		s := snapshotOf(x)
		s.merge(valueTree)
		synctest.Wait()
		require.False(t, x.ordered[valueTree].current.hasPiles())
		require.Empty(t, x.ordered[valueTree].piles)

		slices.Sort(keys)
		require.Equal(t, keys, keysOf(s, ValueTree))
		require.Equal(t, keys, keysOf(snapshotOf(x), ValueTree))
	})
}

// Each key that is created replaces one that is removed, so each snapshot has the same number.
func TestListingsAndWritesWhilePilesAreCut(t *testing.T) {
	x, keys := newPackingIndex(1, policy{batch: 1, piles: 1000}), numbered(2*keysPerHelper)
	load(x, stored(keys...)...)
	var callers sync.WaitGroup
	for caller := range 3 {
		callers.Go(func() {
			for i := caller; i < 30; i += 3 {
				s := new(Snapshot)
				x.mu.Lock()
				remove(x, keys[i*1000])
				write(x, store.Put, keys[i*1000+500]+".new")
				if i == 10 {
					x.DiscardTrees()
				}
				x.Open(s, nil)
				x.mu.Unlock()
				listed := keysOf(s, ValueTree)
				x.Close(s)
				assert.True(t, len(listed) == len(keys) && slices.IsSorted(listed))
				assert.False(t, slices.Contains(listed, keys[i*1000]))
			}
		})
	}
	callers.Wait()
	x.DiscardGarbage()
	require.False(t, x.ordered[valueTree].current.hasPiles())
	requireStrips(t, x.ordered[valueTree].current.tree)
}

// withPiles returns an index whose current tree has piles that no goroutine sorts.
func withPiles(keys []string) *Index {
	x := newPackingIndex(1, atOncePolicy)
	load(x, stored(keys...)...)
	s := snapshotOf(x)
	defer x.Close(s)
	x.ordered[valueTree].current = &sharedTree{tree: s.dealToPiles(valueTree, len(keys), x.table.packed.Load())}
	x.ordered[valueTree].merged = s.changeNumbers[valueTree]
	return x
}

func TestPrepareCoversTheSortOfPiles(t *testing.T) {
	x := withPiles(numbered(500))
	write(x, store.Put, "a", "b")
	require.True(t, snapshotOf(x).IsPrepared(ValueTree))
	write(x, store.Put, "c")
	require.False(t, snapshotOf(x).IsPrepared(ValueTree), "each change can sort a pile")
}

func TestWalkSortsNoFurtherPileOnceItIsDone(t *testing.T) {
	keys := []string{"a.rare", "z.rare"}
	for i := range 5000 {
		keys = append(keys, fmt.Sprintf("order%d.common", i))
	}
	for _, reverse := range []bool{false, true} {
		x := withPiles(keys)
		ctx, cancel := context.WithCancel(t.Context())
		found := 0
		snapshotOf(x).Walk(ValueTree, &Range{Pattern: parse(t, "*.rare"), Reverse: reverse, Done: ctx.Done()}, func(string) bool {
			found++
			cancel()
			return true
		})
		cancel()
		require.Equal(t, 1, found)
		piles, unsorted := logsOf(x.ordered[valueTree].current.tree), 0
		piles.Ascend(func(it item) bool {
			stripOf(it).pile.once.Do(func() { unsorted++ })
			return true
		})
		require.Greater(t, unsorted, piles.Len()/2)
	}
}

func TestDiscardGarbageLeavesNoNameInATree(t *testing.T) {
	x, keys := newPackingIndex(1, atOncePolicy), numbered(500)
	load(x, stored(keys...)...)
	s := snapshotOf(x)
	s.merge(valueTree)
	x.Close(s)
	x.mu.Lock()
	write(x, store.Purge, keys[100:]...)
	remove(x, keys[100:]...)
	x.mu.Unlock()

	x.DiscardGarbage()
	x.mu.Lock()
	defer x.mu.Unlock()
	var left []string
	x.ordered[valueTree].current.ascendStrips("", func(it item) bool {
		left = append(left, it.key)
		return true
	})
	require.ElementsMatch(t, keys[:100], left)
	require.False(t, x.ordered[valueTree].current.hasPiles())
	requireStrips(t, x.ordered[valueTree].current.tree)
	require.Zero(t, cap(x.ordered[valueTree].changes)+cap(x.ordered[markerTree].changes))
}

func TestLongKeyIsStoredOnce(t *testing.T) {
	loaded, written := strings.Repeat("a", maxShortKey+1), strings.Repeat("b", subject.MaxKey)
	x := newPackingIndex(2, atOncePolicy)
	load(x, stored(loaded, loaded)...)
	require.Len(t, keysOf(snapshotOf(x), ValueTree), 1)
	write(x, store.Put, written)
	write(x, store.Put, x.OwnKey(strings.Clone(loaded)), x.OwnKey(strings.Clone(written)))
	x.DiscardGarbage()

	require.Equal(t, []string{loaded, written}, keysOf(snapshotOf(x), ValueTree))
	for _, key := range keysOf(snapshotOf(x), ValueTree) {
		require.Same(t, unsafe.StringData(key), unsafe.StringData(x.Newest(key).Key))
	}
	require.NoError(t, x.check())
}

func TestTreeSharesTheKeysOfLogsThatAreNotPacked(t *testing.T) {
	x, keys := newPackingIndex(64, atOncePolicy), numbered(100)
	load(x, stored(slices.Repeat(keys, maxPacked+1)...)...)
	listed := keysOf(snapshotOf(x), ValueTree)
	require.Len(t, listed, len(keys))
	for _, key := range listed {
		require.True(t, isSameString(key, x.Newest(key).Key), key)
	}
}
