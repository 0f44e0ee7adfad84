package ranked

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

type number int

func (a number) Compare(b number) int { return cmp.Compare(a, b) }

// check verifies the structure of a tree, and returns its items.
func check(t *testing.T, tree *Tree[number], isRoot bool) (items []number) {
	require.LessOrEqual(t, len(tree.items), maxItems)
	require.True(t, isRoot || len(tree.items) >= minItems)
	if tree.children == nil {
		items = append(items, tree.items...)
	}
	for i := range tree.children {
		below := check(t, &tree.children[i], false)
		require.Equal(t, below[0], tree.items[i], "an inner node retains no deleted item")
		items = append(items, below...)
	}
	require.Equal(t, len(items), tree.Len())
	return items
}

func requireItems(t *testing.T, r *rand.Rand, want []number, tree *Tree[number]) {
	require.True(t, slices.Equal(want, check(t, tree, true)))
	from := r.IntN(len(want) + 1)
	until := from + r.IntN(len(want)+1-from)
	var ascending, descending []number
	for len(ascending) < until-from {
		ascending = append(ascending, tree.First(from+len(ascending), until)...)
	}
	for len(descending) < until-from {
		descending = slices.Concat(tree.Last(from, until-len(descending)), descending)
	}
	require.True(t, slices.Equal(want[from:until], ascending))
	require.True(t, slices.Equal(want[from:until], descending))
	require.Equal(t, from, tree.Rank(func(n number) bool { return from == len(want) || n < want[from] }))
}

func TestTreeAndItsSnapshotsMatchSortedSlices(t *testing.T) {
	const universe = 3000 // for three levels
	type snapshot struct {
		tree Tree[number]
		want []number
		pin  *Pin
	}
	for _, staged := range []int{0, 1, maxItems, maxItems + 1, universe} {
		r := rand.New(rand.NewPCG(uint64(staged), 2))
		w := NewWriter()
		var tree Tree[number]
		var want []number
		for range staged {
			want = append(want, number(r.IntN(universe)))
			tree.Stage(want[len(want)-1])
		}
		tree.Build(w)
		want = slices.Compact(slices.Sorted(slices.Values(want)))

		var open []snapshot
		for _, share := range []float64{0.9, 0, 0.3} { // of the changes that are insertions
			for step := range 6 * universe {
				if step%1000 == 0 {
					requireItems(t, r, want, &tree)
					open = append(open, snapshot{tree, slices.Clone(want), w.Pin()})
				}
				if len(open) > 0 && r.IntN(800) == 0 {
					i := r.IntN(len(open))
					requireItems(t, r, open[i].want, &open[i].tree)
					open[i].pin.Release()
					open = slices.Delete(open, i, i+1)
				}
				n := number(r.IntN(universe))
				i, found := slices.BinarySearch(want, n)
				if r.Float64() < share {
					if tree.Insert(w, n); !found {
						want = slices.Insert(want, i, n)
					}
				} else if tree.Delete(w, n); found {
					want = slices.Delete(want, i, i+1)
				}
			}
		}
	}
}

func TestReleasedSnapshotCausesNoCopy(t *testing.T) {
	w := NewWriter()
	var tree Tree[number]
	for n := range number(1000) {
		tree.Insert(w, n)
	}
	require.Zero(t, testing.AllocsPerRun(10, func() {
		w.Pin().Release()
		tree.Delete(w, 500)
		tree.Insert(w, 500)
	}))
}
