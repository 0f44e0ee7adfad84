package engine

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeadlineSetAgreesWithASortedList(t *testing.T) {
	for seed := range seeds(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var want []expiring
		revision, times := uint64(0), 1+rng.Int64N(100)
		next := func() expiring {
			revision++
			return expiring{rng.Int64N(times), revision}
		}
		for range 1 + rng.IntN(100) {
			want = append(want, next())
		}
		s := newDeadlineSet()
		s.Load(slices.Clone(want))
		for len(want) > 0 {
			slices.SortFunc(want, compareExpiring)
			first, _ := s.Min()
			require.Equal(t, want[0], first, "seed %d", seed)
			require.Equal(t, len(want), s.Len(), "seed %d", seed)

			from, last, limit := rng.Int64N(times), rng.Int64N(times), 1+rng.IntN(len(want))
			within := slices.DeleteFunc(slices.Clone(want), func(e expiring) bool { return e.at < from || e.at > last })
			got := []expiring{}
			s.Ascend(from, last, func(e expiring) bool {
				got = append(got, e)
				return len(got) < limit
			})
			require.Equal(t, within[:min(limit, len(within))], got, "seed %d", seed)

			switch i := rng.IntN(len(want)) * rng.IntN(2); rng.IntN(4) {
			case 0:
				want = append(want, next())
				s.Add(want[len(want)-1])
			case 1: // as for the rest of a load
				s.Delete(want[i])
				s.Add(want[i])
			default:
				s.Delete(want[i])
				s.Delete(want[i])
				want = slices.Delete(want, i, i+1)
			}
		}
		_, ok := s.Min()
		require.False(t, ok)
		require.Zero(t, cap(s.loaded), "seed %d", seed)
	}
}

func TestClearedDeadlineSetHasNoLoadedElements(t *testing.T) {
	s := newDeadlineSet()
	s.Load([]expiring{{1, 1}})
	s.Add(expiring{2, 2})
	s.Clear()
	require.Zero(t, s.Len())
}
