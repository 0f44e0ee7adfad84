package engine_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/gap"
	"github.com/revkv/kv/store"
)

func TestLogWithoutGapsMayHaveLostKeysUpToItsLastHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{script: "-, put b, -, put b"}.open(t)
		require.Equal(t, "? ? - -", b.states("a"))
		require.Equal(t, second(4), b.RecordedGaps().GoneAt)
	})
}

func TestLogWithoutHolesHasLostNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{script: "put b, put a"}.open(t)
		b.Start()
		b.write("purge b")
		require.Equal(t, "- 2 2", b.states("a"))
		require.True(t, b.view().HasAllKeys(patternOf("a"), 1, false))
	})
}

func TestReplicaSavesNoGaps(t *testing.T) {
	runCases(t, map[string]*gap.Gaps{"witness": nil, "reader": gap.None()}, func(t *testing.T, g *gap.Gaps) {
		b := setup{role: asReplica, gaps: g, script: "-, put a"}.open(t)
		require.NoError(t, b.UpgradeGaps())
		require.Zero(t, b.saves.Load())
		final, _ := b.FinalGaps()
		require.Nil(t, final)
	})
}

// An earlier release has recorded no loss for a key that expired with its delete marker.
func TestKeysMayBeGoneWithMarkersThatAreOlderThanTheirTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{config: deleteTTL(readTime - 2), gaps: new(gap.Gaps), script: "-, -, put b"}.open(t)
		b.Start()
		require.Equal(t, "? - -", b.states("a"))
		b.configure(deleteTTL(readTime - 2))
		require.Equal(t, "? - -", b.states("a"))
		b.configure(deleteTTL(0))
		require.Equal(t, "? ? -", b.states("a"))
	})
}

func TestHistoriesCountAsCutOnceEvictionStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{role: asWriter, config: evicting, script: "put b, put a"}.open(t)
		b.configure(evicting)
		require.ErrorIs(t, b.Configure(t.Context(), depth(5), func() error { return errDisk }, nil), errDisk)
		require.True(t, b.BeginsAt("a", 2))
		b.configure(depth(5))
		require.False(t, b.BeginsAt("a", 2))
	})
}

// The writes wait for the save, and proceed while the keys are trimmed. If the second evicted the
// first, it would seem to have created the key, and undoing it would delete the key.
func TestEvictionStopsBeforeASmallerDepthAdmitsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{role: asWriter, config: engine.Config{MaxBytes: 100, Evict: true}, script: "put b"}.open(t)
		large := engine.Write{Op: store.Put, Key: "a", Value: make([]byte, 60)}
		save := func() error {
			for range 2 {
				b.Submit(t.Context(), []engine.Write{large}, func(uint64, error) {})
			}
			synctest.Wait()
			return nil
		}
		require.NoError(t, b.Configure(t.Context(), engine.Config{Depth: 4, MaxBytes: 100}, save, func() {}))
		require.EqualValues(t, 3, b.Published(), "neither write is rejected")
		require.False(t, b.BeginsAt("a", 3))
	})
}

func TestHistoryThatIsTrimmedWhileAGreaterDepthIsSavedCountsAsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{role: asMemory, config: depth(1), script: "put b"}.open(t)
		save := func() error {
			b.write("put a, put a")
			return nil
		}
		require.NoError(t, b.Configure(t.Context(), depth(5), save, func() {}))
		require.False(t, b.BeginsAt("a", 3))
	})
}

func TestPurgeDeletesRecordsTheNewestRemovedMarker(t *testing.T) {
	gone := func(revision uint64, at int) *gap.Gaps { return &gap.Gaps{Gone: revision, GoneAt: second(at)} }
	type row struct {
		setup
		saved *gap.Gaps // nil if no save is needed
	}
	runCases(t, map[string]row{
		"two markers":        {setup{gaps: gone(0, 0), script: "delete a, delete b"}, gone(2, 2)},
		"in the other order": {setup{gaps: gone(0, 0), script: "delete b, delete a"}, gone(2, 2)},
		"one is too young":   {setup{gaps: gone(0, 0), script: "put a, delete b, delete c"}, gone(2, 2)},
		"recorded":           {setup{gaps: gone(2, 2), script: "put a, delete b"}, nil},
		"later one recorded": {setup{gaps: gone(2, 2), script: "delete a, -"}, nil},
		"time not recorded":  {setup{gaps: gone(2, 0), script: "delete a, -"}, gone(2, 1)},
	}, func(t *testing.T, c row) {
		b := c.open(t)
		require.NoError(t, b.PurgeDeletes(t.Context(), second(3)))
		saved := b.saved.Load()
		if saved != nil {
			saved = &gap.Gaps{Gone: saved.Gone, GoneAt: saved.GoneAt}
		}
		require.Equal(t, c.saved, saved)
	})
}

func TestKeyBeginsOnlyAtAProvedFirstWrite(t *testing.T) {
	uncutFrom := func(revision uint64) *gap.Gaps { return &gap.Gaps{Losses: &gap.Losses{UncutFrom: revision}} }
	type row struct {
		setup
		want []uint64
	}
	const twice = "-, put a, put a"
	runCases(t, map[string]row{
		"absent":                 {setup{script: "put b"}, nil},
		"short history":          {setup{gaps: gap.None(), script: twice}, []uint64{2}},
		"full history":           {setup{config: depth(2), gaps: gap.None(), script: twice}, nil},
		"witnessed":              {setup{role: asReplica, config: depth(1), script: "put b, put a"}, []uint64{2}},
		"witnessed, but trimmed": {setup{role: asReplica, config: depth(1), script: "put a, put a"}, nil},
		"not witnessed":          {setup{role: asReplica, script: twice}, nil},
		"eviction may have cut":  {setup{config: evicting, gaps: uncutFrom(3), script: twice}, nil},
		"eviction has not cut":   {setup{config: evicting, gaps: uncutFrom(2), script: twice}, []uint64{2}},
		"nothing can precede it": {setup{config: evicting, gaps: uncutFrom(3), script: "put a, put a"}, []uint64{1}},
	}, func(t *testing.T, c row) {
		b := c.open(t)
		var first []uint64
		for revision := range b.Published() + 1 {
			if b.BeginsAt("a", revision) {
				first = append(first, revision)
			}
		}
		require.Equal(t, c.want, first)
	})
}

func TestReaderLearnsOfCutHistoriesFromTheWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{role: asPartialReplica, config: evicting, gaps: gap.None(), script: "put a, put a"}.open(t)
		require.True(t, b.BeginsAt("a", 1))
		g := gap.None()
		g.Losses.Evicting = true
		b.RestoreGaps(g, nil)
		b.lose(1)
		require.False(t, b.BeginsAt("a", 2))
	})
}

func TestFailedSaveIsRetriedOnceASecondWhileTheLogIsWritable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup{role: asWriter, config: depth(1), script: "put a"}.open(t)
		b.savesFail.Store(true)
		b.write("put a 100, put b, put c")
		b.saves.Store(0)
		sleepUntil(second(readTime + 5))
		require.EqualValues(t, 5, b.saves.Load())

		b.health.err.Store(&errDisk)
		sleepUntil(second(readTime + 10))
		require.EqualValues(t, 5, b.saves.Load())
	})
}
