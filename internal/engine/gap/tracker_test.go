package gap

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// catalogOf returns a catalog whose tracker has loaded g with an empty log.
func catalogOf(g *Gaps) *catalog {
	c := &catalog{saved: g}
	c.tracker.Set(g)
	c.tracker.Load(0, 0, 0)
	return c
}

// busyCatalog returns a catalog whose tracker has used up its saves of exact losses.
func busyCatalog() *catalog {
	c := catalogOf(None())
	for range maxLossSaves {
		c.lose("first", permanent(1, 2), 0)
	}
	return c
}

// beforeAppend does what the engine does before an append, and reports whether that took a save.
func (c *catalog) beforeAppend() (saved bool) {
	before := c.saves
	c.tracker.SaveLosses(c.save)
	return c.saves > before
}

// lose is beforeAppend for an append that causes a loss.
func (c *catalog) lose(key string, l Loss, now int64) (saved bool) {
	c.tracker.AddLoss(key, l, now)
	return c.beforeAppend()
}

// restart returns the catalog of the next opening. Unless the final Gaps were saved, that follows a
// crash.
func (c *catalog) restart(newest uint64, at int64, kept int) *catalog {
	next := &catalog{saved: c.saved}
	next.tracker.Set(c.saved)
	next.tracker.Load(newest, at, kept)
	return next
}

// Each revision is written at the time with its number, and causes a loss. Whatever is merged or
// anticipated, each later opening knows all unexpired losses, and claims no future revision.
func TestNoLossIsForgotten(t *testing.T) {
	for seed := range testsize.Pick[uint64](5, 200) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := catalogOf(None())
		keys := map[Loss]string{}
		for revision := uint64(2); revision < 400; revision++ {
			now := int64(revision)
			l := Loss{From: 1 + r.Uint64N(revision-1), To: revision, At: now, Until: never}
			if r.IntN(2) == 0 {
				l.Until = now + r.Int64N(200)
			}
			keys[l] = fmt.Sprintf("%c.%d", 'a'+r.IntN(20), r.IntN(200))
			c.lose(keys[l], l, now)
			if r.IntN(50) > 0 {
				continue
			}
			if r.IntN(2) == 0 {
				c.saved, _ = c.tracker.Final(revision, 0)
			}
			c = c.restart(revision, now, 0)
			known := c.tracker.Losses(now)
			require.False(t, known.Covers(">", revision), "seed %d", seed)
			for l, key := range keys {
				covers := func(k Loss) bool {
					return k.From <= l.From && k.To >= l.To && k.At >= l.At && k.Until >= l.Until && k.MayMatch(key)
				}
				require.True(t, l.Until <= now || slices.ContainsFunc(known, covers), "seed %d: %s %+v", seed, key, l)
			}
		}
	}
}

func TestOpenLossSparesTheSavesOfSimilarKeys(t *testing.T) {
	c := busyCatalog()
	require.False(t, c.saved.Losses.Open)
	require.True(t, c.lose("user.17", permanent(2, 3), 0))
	require.False(t, c.lose("user.18", permanent(3, 4), 0))
	require.True(t, c.lose("user.anna", permanent(4, 5), 0))
	require.False(t, c.lose("user.al", permanent(5, 6), 0), "the shapes are combined")
	require.True(t, c.lose("user.robert", Loss{From: 6, To: 7, Until: 100}, 0))
	require.True(t, c.lose("order.1", permanent(7, 8), 0))

	c = c.restart(9, 0, 0)
	require.True(t, isLost(&c.tracker, "user.18", 8, 1000))
	require.False(t, isLost(&c.tracker, "user.robert", 6, 1000), "a temporary loss stays temporary")
	require.False(t, isLost(&c.tracker, "first", 2, 0), "an exact loss stays exact")
	require.True(t, c.beforeAppend())
	require.False(t, isLost(c.reopen(20), "user.18", 9, 0), "a second crash extends no loss")
}

func TestFirstOpenLossOutlastsItsValueByAFractionOfTheTTL(t *testing.T) {
	const now, ttl = int64(time.Hour), int64(time.Second)
	const end = now + ttl + ttl/slackOfTTL
	c := busyCatalog()
	c.lose("a", Loss{From: 2, To: 3, Until: now + ttl}, now)
	require.True(t, isLost(c.reopen(3), "a", 2, end-1))
	require.False(t, isLost(c.reopen(3), "a", 2, end))
}

// An engine that is unloaded keeps its tracker for the next opening.
func TestReloadedTrackerSavesExactLossesAgain(t *testing.T) {
	c := busyCatalog()
	c.tracker.SetEnds(EndList{omitted: 2}, 0)
	c.tracker.Final(5, 0)
	c.tracker.Load(5, 0, 0)
	c.lose("a", permanent(5, 6), 0)

	crashed := c.reopen(9)
	require.False(t, isLost(crashed, "a", 6, 0))
	require.True(t, crashed.Deletions().Covers("any", 4))
	require.False(t, crashed.Deletions().Covers("any", 5))
}

func TestLossesThatArriveBeforeLoadAreSaved(t *testing.T) {
	c := newCatalog()
	c.tracker.AddLoss("a", permanent(1, 2), 0)
	c.tracker.Load(2, 0, 1)
	require.True(t, c.beforeAppend())
	require.True(t, isLost(c.reopen(2), "a", 1, 0))
}

func TestFinalSaveIsNeededOnlyForInexactLosses(t *testing.T) {
	for name, change := range map[string]func(*catalog){
		"unsaved loss": func(c *catalog) { c.tracker.AddLoss("a", permanent(1, 2), 0) },
		"open loss":    func(c *catalog) { c.lose("a", permanent(1, 2), 0) },
		"eviction": func(c *catalog) {
			c.tracker.NoteEviction(2, 2, 0)
			c.beforeAppend()
		},
	} {
		c := busyCatalog()
		change(c)
		_, needed := c.tracker.Final(2, 1)
		require.True(t, needed, name)
		_, needed = c.tracker.Final(2, 1)
		require.False(t, needed, name)
	}
}

func TestKeptKeysAreKnownOnlyAfterACloseOfTheSameLog(t *testing.T) {
	for name, c := range map[string]struct {
		change      func(*Tracker)
		lost, other bool // HasKeptKeys of a key with a loss, and of one without
	}{
		"no removal":            {func(*Tracker) {}, true, true},
		"expiry with a loss":    {func(t *Tracker) { t.NoteExpiry("lost") }, false, true},
		"expiry without a loss": {func(t *Tracker) { t.NoteExpiry("third") }, false, false},
		"removal":               {(*Tracker).NoteRemoval, false, false},
	} {
		first := newCatalog()
		first.lose("lost", permanent(1, 2), 0)
		c.change(&first.tracker)
		first.saved, _ = first.tracker.Final(5, 3)

		next := first.restart(5, 0, 3)
		require.Equal(t, c.lost, next.tracker.HasKeptKeys("lost"), name)
		require.Equal(t, c.other, next.tracker.HasKeptKeys("other"), name)
		require.False(t, first.restart(6, 0, 3).tracker.HasKeptKeys("other"), name)
		require.False(t, first.restart(5, 0, 2).tracker.HasKeptKeys("other"), name)
		require.Equal(t, &Gaps{Losses: first.saved.Losses}, next.tracker.ForSaving(first.saved),
			"%s: only the final save says that the log is intact", name)
	}
}

func TestTrackerWithoutGapsKnowsAndSavesNothing(t *testing.T) {
	c := catalogOf(nil)
	c.tracker.ForgetTrimmedDeadlines()
	require.False(t, c.beforeAppend())
	require.False(t, c.tracker.HasKeptKeys("a"))
	require.Nil(t, c.tracker.ForSaving(nil))
	g, needed := c.tracker.Final(5, 5)
	require.Nil(t, g)
	require.False(t, needed)

	c.tracker.AssumeCuts(5)
	c.tracker.AssumeCuts(9)
	require.False(t, c.tracker.IsUncut(5))
	require.True(t, c.tracker.IsUncut(6))
}

func TestTrimmedDeadlinesAreWithdrawnWithOneSave(t *testing.T) {
	c := catalogOf(&Gaps{DeadlinesTrimmedUpTo: 5})
	c.tracker.ForgetTrimmedDeadlines()
	require.True(t, c.beforeAppend())
	require.Zero(t, c.saved.DeadlinesTrimmedUpTo)
	c.tracker.ForgetTrimmedDeadlines()
	require.False(t, c.beforeAppend())
}

func TestEvictionIsSavedUnlessTheSavedOneCoversIt(t *testing.T) {
	c := catalogOf(None())
	evict := func(revision, newest uint64) (saved bool) {
		c.tracker.NoteEviction(revision, newest, 0)
		return c.beforeAppend()
	}
	require.False(t, evict(0, 2))
	require.True(t, evict(2, 3))
	require.False(t, evict(4, 4))
	require.True(t, evict(5, 4), "a value was current at the newest revision")
	require.False(t, evict(3, 4))
	require.True(t, isLost(&c.tracker, "any", 4, 0))
	require.True(t, isLost(c.reopen(4), "any", 4, 0))
}

func TestCutHistoriesShareOneSave(t *testing.T) {
	c := catalogOf(None())
	cut := func(revision uint64) (saved bool) {
		c.tracker.NoteCut(revision)
		return c.beforeAppend()
	}
	require.False(t, cut(0))
	require.True(t, cut(3))
	require.False(t, cut(4))
	require.False(t, cut(2))
	require.False(t, c.tracker.IsUncut(4))
	require.True(t, c.tracker.IsUncut(5))
	require.False(t, c.saved.Losses.IsUncut(9), "another process does not see the later cuts")
	require.False(t, c.reopen(9).IsUncut(9))
	require.True(t, c.reopen(9).IsUncut(10))
}

func TestAssumptionsArePartOfTheNextSave(t *testing.T) {
	old := &Gaps{Overwrites: &Overwrites{UpTo: 5}}
	c := catalogOf(old)
	require.NoError(t, c.save(t.Context(), old))
	require.Equal(t, old, c.saved)

	c.tracker.NoteEviction(5, 5, 0)
	c.tracker.SetComplete()
	require.NoError(t, c.save(t.Context(), old))
	require.Nil(t, c.saved.Overwrites)
	require.True(t, c.reopen(9).IsComplete())
	require.True(t, isLost(c.reopen(9), "any", 4, 0))
	require.False(t, isLost(c.reopen(9), "any", 5, 0))

	c.tracker.AssumeDeletions(List{AnyDeletion(5)})
	require.NoError(t, c.save(t.Context(), old))
	require.True(t, c.reopen(9).RecordsDeletions())
	require.Equal(t, List{AnyDeletion(5)}, c.reopen(9).Deletions())
}
