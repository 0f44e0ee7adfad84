package gap

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGapsOfSeveralDepthsAddUp(t *testing.T) {
	g := new(Gaps).WithDepth(1, 2, 3).WithDepth(2, 3, 7)
	require.True(t, g.Cuts(1, 3))
	require.False(t, g.Cuts(1, 4))
	require.True(t, g.Cuts(2, 7))
	require.False(t, g.Cuts(2, 8))
	require.False(t, g.Cuts(3, 1))
}

// The engine compares the pointers to decide whether it must save.
func TestChangeWithoutANewGapReturnsTheSameGaps(t *testing.T) {
	g := new(Gaps).WithDepth(1, 5, 3).WithOldest([]uint64{4}, 5, always)
	require.True(t, g.Cuts(1, 4))
	require.Same(t, g, g.WithDepth(5, 5, 9))
	require.Same(t, g, g.WithDepth(5, 6, 0), "the bucket is empty")
	require.Same(t, g, g.WithOldest([]uint64{3}, 5, always), "the depth covers the history")
	require.Same(t, g, g.WithOldest(nil, 5, func(uint64) bool { return false }))
}

func TestErasureIsRecordedAfterAGapOfDepthOne(t *testing.T) {
	g := new(Gaps).WithDepth(0, 1, 3).WithOldest([]uint64{2}, 1, always)
	require.True(t, g.Cuts(1, 2))
}

func TestOverwritesBoundOnlyAnUnchangedLog(t *testing.T) {
	for name, c := range map[string]struct {
		overwrites *Overwrites
		until      int64 // 0 if it is unknown
	}{
		"none":          {nil, 0},
		"unchanged":     {&Overwrites{UpTo: 5, Until: 100}, 100},
		"written since": {&Overwrites{UpTo: 4, Until: 100}, 0},
		"other values":  {&Overwrites{UpTo: 5, Until: 100, Unknown: 1}, 0},
		"permanent":     {&Overwrites{UpTo: 4, Permanent: []Keys{keysOf("a")}}, never},
		"other key":     {&Overwrites{UpTo: 5, Until: 100, Permanent: []Keys{keysOf("b")}}, 100},
	} {
		until, known := c.overwrites.Bound("a", 5)
		require.Equal(t, c.until != 0, known, name)
		if known {
			require.Equal(t, c.until, until, name)
		}
	}
}

func TestGapsBecomeCurrentOnlyOnceTheyAreSaved(t *testing.T) {
	c := newCatalog()
	g := new(Gaps).WithGone(3, 30)
	c.err = errors.New("no space")
	require.Equal(t, c.err, c.tracker.Record(t.Context(), g, c.save))
	require.Equal(t, c.err, c.tracker.RecordProvisionally(t.Context(), g, GoneKeys, 2, c.save))
	require.Equal(t, &Gaps{}, c.tracker.Recorded())

	c.err = nil
	require.NoError(t, c.tracker.Record(t.Context(), g, c.save))
	require.Equal(t, &Gaps{Gone: 3, GoneAt: 30}, c.tracker.Recorded())
}
