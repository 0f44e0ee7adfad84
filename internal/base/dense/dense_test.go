package dense

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTableFindsWhatItsSliceHolds(t *testing.T) {
	const universe = 3000
	r := rand.New(rand.NewPCG(1, 2))
	var keys []string
	table := New(func(position int) string { return keys[position] })
	held := map[string]bool{}
	for _, share := range []float64{0.9, 0.02, 0.5, 0} { // of the keys that the slice tends to hold
		for range 12 * universe {
			key := strconv.Itoa(r.IntN(universe))
			position, ok := table.Find(key)
			if ok != held[key] || ok && keys[position] != key {
				require.Failf(t, "wrong result", "key %s: position %d, found %v", key, position, ok)
			}
			held[key] = r.Float64() < share
			switch {
			case held[key] && !ok:
				keys = append(keys, key)
				table.Append()
			case !held[key] && ok:
				table.Remove(position)
				keys = Cut(keys, position)
			}
		}
		require.LessOrEqual(t, len(table.cells), 16*len(keys)+minCells, "memory returns")
		require.LessOrEqual(t, cap(keys), 5*len(keys)+minCells, "memory returns")
	}
}

func TestEqualHashesAreNotEqualKeys(t *testing.T) {
	key := "a"
	table := New(func(int) string { return key })
	table.Append()
	key = "b" // as if it had the hash of "a"
	_, ok := table.Find("a")
	require.False(t, ok)
}
