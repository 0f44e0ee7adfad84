package gap

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A catalog is where a tracker saves.
type catalog struct {
	tracker Tracker
	saved   *Gaps
	saves   int
	err     error
}

func newCatalog() *catalog {
	c := &catalog{saved: new(Gaps)}
	c.tracker.Set(c.saved)
	return c
}

func (c *catalog) save(_ context.Context, g *Gaps) error {
	if c.err == nil {
		c.saved = c.tracker.ForSaving(g)
		c.saves++
	}
	return c.err
}

// reopen returns the tracker of an opening that finds a log with a newest revision.
func (c *catalog) reopen(newest uint64) *Tracker {
	t := new(Tracker)
	t.Set(c.saved)
	t.Load(newest, 0, 0)
	return t
}

func always(uint64) bool { return true }

func TestGreaterDepth(t *testing.T) {
	g := new(Gaps).WithDepth(2, 5, 3)
	require.False(t, g.Cuts(1, 2), "it had room for another version")
	require.True(t, g.Cuts(2, 2))
	require.False(t, g.Cuts(2, 4), "it was written later")
	require.Same(t, g, g.WithDepth(5, 3, 9))
}

func TestManyCutHistories(t *testing.T) {
	g := new(Gaps)
	for revision := range uint64(maxOldest) {
		g = g.WithOldest([]uint64{2 * (revision + 1)}, 5, always)
	}
	require.True(t, g.Cuts(1, 4))
	require.False(t, g.Cuts(1, 5))

	trimmed := g.WithOldest([]uint64{1000}, 5, func(revision uint64) bool { return revision > 4 })
	require.Len(t, trimmed.Oldest, maxOldest-1)

	g = g.WithOldest([]uint64{1000}, 5, always)
	require.Empty(t, g.Oldest)
	require.True(t, g.Cuts(1, 5))
	require.False(t, g.Cuts(1, 1001))
}

func TestProvisionalGaps(t *testing.T) {
	c := newCatalog()
	erase := func(revision uint64) {
		g := c.tracker.Recorded().WithGone(revision, 0)
		require.NoError(t, c.tracker.RecordProvisionally(t.Context(), g, GoneKeys, 5, c.save))
	}
	erase(3)
	erase(4)
	require.Equal(t, 1, c.saves)
	require.EqualValues(t, 4, c.tracker.Recorded().Gone)
	crashed := c.reopen(9)
	require.True(t, crashed.Recover(9, 0))
	require.EqualValues(t, 9, crashed.Recorded().Gone)

	require.NoError(t, c.tracker.Record(t.Context(), c.tracker.Recorded(), c.save))
	erase(5)
	require.Equal(t, uint64(AllRevisions), c.saved.Gone, "another save had replaced the provisional Gaps")

	require.NoError(t, c.tracker.Settle(c.save))
	require.EqualValues(t, 5, c.saved.Gone)
	require.False(t, c.reopen(9).Recover(9, 0))
}

func isLost(t *Tracker, key string, revision uint64, now int64) bool {
	for _, l := range t.Losses(now) {
		if l.Covers(revision) && l.MayMatch(key) {
			return true
		}
	}
	return false
}

func TestLossExpiresWithItsValues(t *testing.T) {
	tracker := &newCatalog().tracker
	tracker.AddLoss("user.ann", Loss{From: 2, To: 5, Until: 100}, 0)
	require.True(t, isLost(tracker, "user.ann", 4, 99))
	require.True(t, isLost(tracker, "*.ann", 4, 99))
	require.False(t, isLost(tracker, "user.bob", 4, 99))
	require.False(t, isLost(tracker, "user.ann", 5, 99))
	require.False(t, isLost(tracker, "user.ann", 4, 100))
	require.True(t, tracker.HasKeptKeys("user.>"))
	tracker.NoteExpiry("user.ann")
	require.False(t, tracker.HasKeptKeys("user.>"))
	require.True(t, tracker.HasKeptKeys("order.>"))
}

// However many losses there are, they take bounded space and few saves, and a crash forgets none.
func TestManyLosses(t *testing.T) {
	const keys = 500
	c := newCatalog()
	for i := range uint64(keys) {
		c.tracker.AddLoss(fmt.Sprint("user.", i), Loss{From: i, To: i + 1, Until: never}, 0)
		c.tracker.SaveLosses(c.save)
	}
	require.LessOrEqual(t, c.saves, maxLossSaves+2)
	require.LessOrEqual(t, len(c.tracker.Losses(0)), maxLosses)
	crashed := c.reopen(keys)
	for i := range uint64(keys) {
		require.True(t, isLost(&c.tracker, fmt.Sprint("user.", i), i, 0))
		require.True(t, isLost(crashed, fmt.Sprint("user.", i), i, 0))
	}
	require.False(t, isLost(crashed, "order.1", 1, 0))
	final, needed := c.tracker.Final(keys, 0)
	require.True(t, needed)
	require.False(t, final.Losses.Open)
}

func TestFailedSaveOfLossesIsRetried(t *testing.T) {
	c := newCatalog()
	c.tracker.AddLoss("a", Loss{To: 2, Until: never}, 0)
	c.err = errors.New("no space")
	c.tracker.SaveLosses(c.save)
	require.False(t, isLost(c.reopen(2), "a", 1, 0))
	c.err = nil
	c.tracker.SaveLosses(c.save)
	require.True(t, isLost(c.reopen(2), "a", 1, 0))
}

// Merged losses contain all their keys, and no key of another shape, also after a crash.
func TestMergedLossesKeepTheirShape(t *testing.T) {
	for _, format := range []string{"job-%d", "job-%d.state", "app.job-%d", "%032x", "a.b.c.d.e.f.g.h.%d"} {
		c := newCatalog()
		const keys = 2000
		c.tracker.AddLoss("config.old", Loss{From: 1, To: 2, Until: never}, 0)
		for i := range uint64(keys) {
			c.tracker.AddLoss(fmt.Sprintf(format, i), Loss{From: i, To: i + 1, Until: never}, 0)
			c.tracker.SaveLosses(c.save)
		}
		require.Less(t, c.saves, maxLossSaves+2*maxLosses, format)
		for _, tracker := range []*Tracker{&c.tracker, c.reopen(keys)} {
			for i := range uint64(keys) {
				require.True(t, isLost(tracker, fmt.Sprintf(format, i), i, 0), format)
			}
			require.True(t, isLost(tracker, "config.>", 1, 0), format)
			for _, pattern := range []string{"config.>", "config", "app.config.*", "*.mode"} {
				require.False(t, isLost(tracker, pattern, keys/2, 0), "%s %s", format, pattern)
			}
		}
	}
}

func TestKeysWithAPrefix(t *testing.T) {
	k := keysOf("user.ann")
	for _, prefix := range []string{"", "u", "user", "user.", "user.a", "user.ann"} {
		require.True(t, k.MayBeginWith(prefix), prefix)
	}
	for _, prefix := range []string{"c", "used.", "user.b", "user.ann."} {
		require.False(t, k.MayBeginWith(prefix), prefix)
	}
}

// A key that loses a value with a TTL every second needs only about one save a minute, because the
// open loss outlasts the values. After a crash, that loss still covers the last value, and expires
// about a minute after it.
func TestOpenLossesExpire(t *testing.T) {
	const second, seconds = int64(time.Second), 3600
	c := newCatalog()
	for i := range int64(seconds) {
		c.tracker.AddLoss("alive", Loss{From: 1, To: uint64(i + 2), Until: (i + 8) * second}, i*second)
		c.tracker.SaveLosses(c.save)
	}
	require.Less(t, c.saves, 90)
	require.True(t, isLost(c.reopen(seconds+1), "alive", seconds, (seconds+6)*second))
	require.False(t, isLost(c.reopen(seconds+1), "alive", seconds, (seconds+70)*second))
}

func TestEvictionsShareOneSave(t *testing.T) {
	c := newCatalog()
	for revision := range uint64(10) {
		c.tracker.NoteEviction(revision, revision, 0)
		c.tracker.SaveLosses(c.save)
	}
	require.Equal(t, 1, c.saves)
	require.True(t, isLost(c.reopen(20), "any", 19, 0))
	c.saved, _ = c.tracker.Final(20, 0)
	require.True(t, isLost(c.reopen(20), "any", 8, 0))
	require.False(t, isLost(c.reopen(20), "any", 9, 0))
}

func TestOpenLossesOfAnEarlierRelease(t *testing.T) {
	c := newCatalog()
	c.saved = &Gaps{Losses: &Losses{Open: true, List: []Loss{{Key: keysOf("user").Key, Prefix: true}}}}
	require.True(t, isLost(c.reopen(9), "user.ann", 8, never-1))
	require.False(t, isLost(c.reopen(9), "user.ann", 9, 0))
	require.False(t, isLost(c.reopen(9), "order.>", 8, 0))
}
