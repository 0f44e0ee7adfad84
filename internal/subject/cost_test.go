package subject

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func inRange(key, from, until string) bool { return key >= from && (until == "" || key < until) }

func TestGapHasNoMatch(t *testing.T) {
	keys := paths(3, "a", "m", "m-", "m0", "z")
	found := 0
	for _, text := range append(paths(2, "m", "*"), "*.m.>", "*.*.m", ">") {
		p := parse(t, text)
		matching := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !p.Match(key) })
		for _, a := range keys {
			for _, b := range keys {
				from, until, ok := p.Gap(a, b)
				if !ok {
					continue
				}
				found++
				inGap := func(key string) bool { return inRange(key, from, until) }
				if !inGap(a) || !inGap(b) || slices.ContainsFunc(matching, inGap) {
					t.Fatalf("%s has the gap [%s %s) around %s and %s", text, from, until, a, b)
				}
			}
		}
	}
	require.Positive(t, found)
}

func TestCoverHasEachKeyOnce(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	keys, texts := paths(4, "a", "b", "b-"), append(paths(3, "a", "b", "b-", "*"), "a.>", "b.*.>")
	for range 500 {
		var patterns []Pattern
		for range 1 + rng.IntN(5) {
			patterns = append(patterns, parse(t, texts[rng.IntN(len(texts))]))
		}
		set, _, _, ok := NewSet(patterns)
		if !ok {
			continue
		}
		cover := set.Cover()
		for _, key := range keys {
			ranges, matched := 0, false
			for _, p := range cover {
				if from, until := p.Bounds(); inRange(key, from, until) {
					ranges++
				}
				matched = matched || p.Match(key)
			}
			require.LessOrEqual(t, ranges, 1, "%s in %v", key, patterns)
			require.True(t, matched || !set.Match(key), "%s in %v", key, patterns)
		}
	}
}

func TestBagFollowsItsValues(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var b bag[int]
	var want []int
	for _, length := range []int{1000, 10, 500, 0} {
		for len(want) != length {
			if grows := len(want) < length; len(want) == 0 || grows == (rng.IntN(4) > 0) {
				value := rng.IntN(2000) // some occur twice
				b.add(value)
				want = append(want, value)
				continue
			}
			i := rng.IntN(len(want))
			b.remove(want[i])
			want = slices.Delete(want, i, i+1)
		}
		require.ElementsMatch(t, want, b.list)
		require.LessOrEqual(t, cap(b.list), max(8*length, 128))
	}
}
