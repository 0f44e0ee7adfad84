package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/subject"
)

// Walks over one tree and over two have the keys that a filter finds, and stop when they are told to.
func TestWalk(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	name := func() string { return fmt.Sprint(rng.IntN(12), ".", rng.IntN(120)) }
	bound := func() string { return []string{"", "", name()}[rng.IntN(3)] }
	for range 500 {
		trees, in := [2]*tree{newTree(), newTree()}, map[string]int{}
		for range rng.IntN(600) {
			in[name()] = rng.IntN(2)
		}
		for key, i := range in {
			trees[i].ReplaceOrInsert(item{key, new(revisionLog)})
		}
		p, _ := subject.Parse([]string{">", "1.>", "*.7", "1.1", name()}[rng.IntN(5)])
		r := Range{Pattern: p.Within(bound(), bound()), After: bound(), Reverse: rng.IntN(2) == 0}
		both, limit := rng.IntN(2) == 0, 1+rng.IntN(300)
		var want, got []string
		for key, i := range in {
			if (both || i == 0) && r.Pattern.Match(key) && (r.After == "" || key != r.After && key < r.After == r.Reverse) {
				want = append(want, key)
			}
		}
		if slices.Sort(want); r.Reverse {
			slices.Reverse(want)
		}
		yield := func(it item) bool {
			got = append(got, it.key)
			return len(got) < limit
		}
		if both {
			r.walkBoth(trees[0], trees[1], yield)
		} else {
			r.walk(trees[0], yield)
		}
		require.Equal(t, want[:min(limit, len(want))], got, "%+v", r)
	}
}
