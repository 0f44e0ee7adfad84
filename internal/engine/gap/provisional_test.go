package gap

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCrashDuringABurstAffectsOnlyItsKindsAndRevisions(t *testing.T) {
	for _, c := range []struct {
		kinds  Kinds
		before Gaps
		after  Gaps
	}{
		{GoneKeys, Gaps{Gone: 3, GoneAt: 30}, Gaps{Gone: 9, GoneAt: 100}},
		{CutHistories, Gaps{Gone: 9, GoneAt: 90}, Gaps{Gone: 9, GoneAt: 90, Depth: []uint64{9, 9}}},
		{CutHistories | GoneKeys, Gaps{}, Gaps{Gone: 9, GoneAt: 100, Depth: []uint64{9, 9}}},
	} {
		writer := newCatalog()
		require.NoError(t, writer.tracker.RecordProvisionally(t.Context(), &c.before, c.kinds, 2, writer.save))

		next := catalogOf(writer.saved)
		require.True(t, next.tracker.Recover(9, 100))
		require.NotContains(t, writer.saved.Depth, uint64(9), "Gaps are immutable")
		require.NoError(t, next.tracker.Settle(next.save))
		require.Equal(t, &c.after, next.saved)
		require.NoError(t, next.tracker.Settle(next.save))
		require.Equal(t, 1, next.saves)
	}
}

// A change of the configuration calls Set, and saves the exact Gaps itself.
func TestBurstSavesAgainAfterSet(t *testing.T) {
	c := newCatalog()
	g := new(Gaps).WithGone(3, 30)
	require.NoError(t, c.tracker.RecordProvisionally(t.Context(), g, GoneKeys, 2, c.save))
	c.tracker.Set(g)
	require.NoError(t, c.save(t.Context(), g))
	require.NoError(t, c.tracker.RecordProvisionally(t.Context(), g.WithGone(4, 40), GoneKeys, 2, c.save))
	require.Equal(t, uint64(AllRevisions), c.saved.Gone)
}
