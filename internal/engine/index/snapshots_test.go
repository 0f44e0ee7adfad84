package index

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// While snapshots are opened and closed, a version is retained exactly if one of them sees it.
func TestOpenSnapshotsRetainWhatTheySee(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	snapshots := openSnapshots{nextNumber: 1}
	require.Equal(t, uint64(math.MaxUint64), snapshots.oldestChange(valueTree))
	var open []*Snapshot
	const perRevision = 3 // snapshots
	for number := uint64(1); number < 1000; number++ {
		published := 1 + number/perRevision
		s := &Snapshot{revision: published}
		s.changeNumbers[valueTree] = published
		snapshots.add(s)
		open = append(open, s)
		for len(open) > 1 && random.IntN(30) < len(open) {
			i := random.IntN(len(open))
			require.True(t, snapshots.remove(open[i]))
			require.False(t, snapshots.remove(open[i]))
			open = slices.Delete(open, i, i+1)
		}
		require.True(t, slices.Equal(open, snapshots.all()))
		require.Equal(t, open[0].revision, snapshots.oldestChange(valueTree))

		x := &Version{Revision: published - random.Uint64N(min(published, 10))}
		x.setState(droppedBefore(perRevision*(x.Revision-1) + 1 + random.Uint64N(5))) // around the first snapshots that can see it
		seen := slices.ContainsFunc(open, func(s *Snapshot) bool { return s.sees(x) })
		require.Equal(t, seen, snapshots.retain(x))
		for _, s := range open {
			require.True(t, len(s.retained) == 0 || s.sees(x))
			s.retained = nil
		}
	}
}
