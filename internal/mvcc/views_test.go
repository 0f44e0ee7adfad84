package mvcc

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// While views are opened and closed, a version is retained exactly if one of them sees it.
func TestOpenViewsRetainWhatTheySee(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	views := openViews{nextNumber: 1}
	require.Equal(t, uint64(math.MaxUint64), views.oldestChange(valueTree))
	var open []*View
	for published := uint64(1); published < 1000; published++ {
		v := &View{snapshot: snapshot{revision: published}}
		v.changeNumbers[valueTree] = published
		views.add(v)
		open = append(open, v)
		for len(open) > 1 && random.IntN(30) < len(open) {
			i := random.IntN(len(open))
			require.True(t, views.remove(open[i]))
			require.False(t, views.remove(open[i]))
			open = slices.Delete(open, i, i+1)
		}
		require.True(t, slices.Equal(open, views.all()))
		require.Equal(t, open[0].revision, views.oldestChange(valueTree))

		x := &Version{Revision: published - random.Uint64N(min(published, 30))}
		x.dropped.Store(x.Revision + random.Uint64N(5)) // here the number of a view is its revision
		seen := slices.ContainsFunc(open, func(v *View) bool { return v.sees(x) })
		require.Equal(t, seen, views.retain(x))
		for _, v := range open {
			require.True(t, len(v.retained) == 0 || v.sees(x))
			v.retained = nil
		}
	}
}
