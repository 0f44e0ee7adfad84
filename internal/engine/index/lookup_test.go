package index

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
)

// A spyLock is the lock of an index that only one goroutine uses.
type spyLock struct {
	isHeld bool
	uses   int
}

func (l *spyLock) Unlock() { l.isHeld = false }

func (l *spyLock) Lock() {
	l.isHeld = true
	l.uses++
}

// A write interrupts some attempts of the reader, each after its first version. The reader's clock
// shows the published revision, and must belong to the same moment as the history.
func TestHistoryIsOneMomentAndLocksOnlyAfterManyRetries(t *testing.T) {
	for interruptions, wantsLock := range map[int]int{0: 0, 1: 0, 2: 0, optimisticReads: 1} {
		x, lock := newIndex(2), new(spyLock)
		x.Init(lock)
		write(x, store.Put, "a", "a")
		var clock uint64
		left := interruptions
		interrupt := func(v *Version) (isHidden bool) {
			if left > 0 && !lock.isHeld && v.Revision == clock {
				left--
				write(x, store.Put, "a")
			}
			return false
		}

		history := x.History(nil, "a", 0, func() { clock = x.Published() }, interrupt)
		require.Equal(t, []uint64{clock, clock - 1}, revisionsOf(history))
		require.Equal(t, x.Published(), clock)
		require.Equal(t, wantsLock, lock.uses, "after %d interruptions", interruptions)
	}
}

// At depth 1 no retry hides the moment at which a write is published, and has not trimmed yet.
func TestHistoryOfDepthOneNeverHasTwoVersions(t *testing.T) {
	c := changeAfter(1, "a")
	plan(c, store.Put, "a")
	c.index.link(HashOf("a"), c.Last("a")) // the first half of Apply
	c.index.published.Store(2)
	require.Equal(t, []uint64{2}, logOf(c.index, "a"))
}

func TestReaderThatMissesAnEvictedKeySeesTheWriteThatEvictedIt(t *testing.T) {
	c := changeAfter(1, "old")
	x := c.index
	plan(c, store.Put, "new")
	c.Evict(versionBytes, versionBytes, maxBatch)
	c.Finish()

	hasEither := make(chan bool, 1)
	x.Apply(c, Hooks{KeyRemoved: func(*Version) {
		go func() { hasEither <- x.Visible("old") != nil || x.Visible("new") != nil }()
		time.Sleep(5 * time.Millisecond) // the reader spins, so the clock of a bubble would stand still
	}})
	require.True(t, <-hasEither)
}

func TestOverwrittenKeyIsAlwaysVisible(t *testing.T) {
	c := changeAfter(1, "a")
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		for range testsize.Pick(100_000, 1_000_000) {
			plan(c, store.Put, "a")
			apply(c)
			c.Reset()
		}
	}()
	misses := 0
	for !done.Load() {
		if c.index.Visible("a") == nil {
			misses++
		}
	}
	require.Zero(t, misses)
}

func TestReaderOfATrimmedVersionRetainsNoNewerOnes(t *testing.T) {
	x := newIndex(1)
	write(x, store.Put, "a")
	held := x.Visible("a")
	write(x, store.Put, "a")
	newer := weak.Make(x.Visible("a"))
	write(x, store.Put, "a")

	runtime.GC()
	require.Nil(t, newer.Value())
	runtime.KeepAlive(held)
}

// Keys that are deleted and put again leave unmerged changes in the tree of markers. Removing the
// keys must free those too, although it removes only values.
func TestRemovedKeysLeaveTheChangesOfBothTrees(t *testing.T) {
	x, keys := newIndex(1), numbered(3*quickMerge)
	write(x, store.Put, keys...)
	x.Close(snapshotOf(x))
	write(x, store.Delete, keys[:quickMerge]...)
	write(x, store.Put, keys[:quickMerge]...)

	c := x.NewChange()
	for _, key := range keys {
		c.Remove(x.Newest(key))
	}
	apply(&c)
	require.NoError(t, x.check())
}
