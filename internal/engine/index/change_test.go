package index

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

const maxBatch = 100

// changeAfter returns an empty change of an index that has a put of each key.
func changeAfter(depth int, keys ...string) *Change {
	x := newIndex(depth)
	write(x, store.Put, keys...)
	c := x.NewChange()
	return &c
}

// plannedLog is logOf after a change.
func plannedLog(c *Change, key string) []uint64 {
	return revisionsOf(slices.Collect(c.History(c.Head(HashOf(key), key))))
}

func TestChangeTrimsLinkedAndPlannedVersions(t *testing.T) {
	c := changeAfter(2, "a", "b", "a")
	plan(c, store.Put, "a", "a", "a")
	require.Equal(t, []uint64{6, 5}, plannedLog(c, "a"))
	require.Equal(t, []uint64{1, 3, 4}, revisionsOf(c.Dropped))
	require.Zero(t, c.growth)

	plan(c, store.Purge, "a")
	plan(c, store.Put, "a", "b")
	require.Equal(t, []uint64{8, 7}, plannedLog(c, "a"))
	require.Equal(t, []uint64{9, 2}, plannedLog(c, "b"))
	require.EqualValues(t, 10, c.growth)
	require.Equal(t, 3, c.index.Counts().Values, "planning only reads the index")
}

func TestChangeRollsBack(t *testing.T) {
	for _, others := range []int{0, 2 * fewAdditions} {
		c := changeAfter(1, "a")
		for i := range others {
			plan(c, store.Put, fmt.Sprint(i))
		}
		plan(c, store.Put, "a")
		before, history := c.Savepoint(), plannedLog(c, "a")
		plan(c, store.Put, "a", "b", "a", "b", "c")
		c.RollBack(before)
		require.Equal(t, before, c.Savepoint())
		require.Equal(t, history, plannedLog(c, "a"))
		require.Nil(t, c.Head(HashOf("b"), "b"))
	}
}

func TestChangeEvictsOldestVersions(t *testing.T) {
	c := changeAfter(2, "a", "b", "c", "a", "c")
	plan(c, store.Put, "c", "b") // trims 3
	c.Evict(20, 50, maxBatch)
	require.Empty(t, plannedLog(c, "a"))
	require.Equal(t, []uint64{7}, plannedLog(c, "b"))
	require.Equal(t, []uint64{6}, plannedLog(c, "c"))

	plan(c, store.Put, "d")
	c.Evict(20, 20, maxBatch)
	c.Finish()
	require.Equal(t, []uint64{3, 1, 4, 5}, revisionsOf(c.Lost), "their keys get no new version")
	require.Equal(t, []uint64{2, 6}, revisionsOf(c.Dropped))
	require.EqualValues(t, 6, c.EvictedUpTo)
}

func TestChangeEvictsOneBatchOfALargeExcess(t *testing.T) {
	c := changeAfter(1, numbered(3*maxBatch)...)
	c.Evict(10, math.MaxInt64, maxBatch)
	c.Evict(10, math.MaxInt64, maxBatch) // for the next commit of the group
	require.Len(t, c.Dropped, maxBatch)
}

func TestResetFreesTheMemoryOfALargeChange(t *testing.T) {
	c := changeAfter(1)
	plan(c, store.Put, numbered(2000)...)
	c.Reset()
	require.Equal(t, c.index.NewChange(), *c)
}

// The engine reuses one change, which must not keep a version or its value alive.
func TestResetChangeRetainsNoVersion(t *testing.T) {
	for name, use := range map[string]func(*Change){
		"rolled back": func(c *Change) {
			before := c.Savepoint()
			plan(c, store.Put, "a")
			c.RollBack(before)
		},
		"beside a removal": func(c *Change) {
			c.Remove(c.index.Newest("b"))
			plan(c, store.Put, "a")
			apply(c)
		},
	} {
		c := changeAfter(1, "a", "b")
		overwritten := weak.Make(c.index.Newest("a"))
		use(c)
		c.Reset()
		write(c.index, store.Put, "a")

		runtime.GC()
		require.Nil(t, overwritten.Value(), name)
		runtime.KeepAlive(c)
	}
}
