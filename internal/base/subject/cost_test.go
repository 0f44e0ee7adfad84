package subject

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func inRange(key, from, until string) bool { return key >= from && (until == "" || key < until) }

func TestSkippableRangeHasNoMatch(t *testing.T) {
	keys := paths(3, "a", "m", "m-", "m0", "z")
	found := 0
	for _, text := range append(paths(2, "m", "*"), "*.m.>", "*.*.m", ">") {
		p := parse(t, text)
		matching := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !p.Match(key) })
		for _, a := range keys {
			for _, b := range keys {
				from, until, ok := p.SkippableRange(a, b)
				if !ok {
					continue
				}
				found++
				isSkipped := func(key string) bool { return inRange(key, from, until) }
				if !isSkipped(a) || !isSkipped(b) || slices.ContainsFunc(matching, isSkipped) {
					t.Fatalf("%s has the skippable range [%s %s) around %s and %s", text, from, until, a, b)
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

func TestNarrowedPatternHasTheSharedTokens(t *testing.T) {
	deep := strings.Repeat("a.", maxNarrowed)
	for _, test := range []struct{ pattern, from, until, want string }{
		{">", "a.b.", "a.b/", "a.b.>"},
		{">", "a.b", "a.c", "a.>"},
		{">", "a.b", "c", ">"},
		{">", "a.b.", "", ">"},
		{">", "", "a.b", ">"},
		{"*.x", "a.", "a/", "a.x"},
		{"a.*.>", "a.b.c.", "a.b.c/", "a.b.c.>"},
		{"a.*", "a.>.", "a.>/", "a.*"},
		{">", "a.*.b.", "a.*.b/", "a.>"},
		{">", deep + "a.", deep + "a/", deep + ">"},
	} {
		require.Equal(t, test.want, parse(t, test.pattern).Within(test.from, test.until).Narrowed().String(), test)
	}
}

func TestNarrowedPatternMatchesTheSameKeys(t *testing.T) {
	keys := paths(3, "a", "a-", "b", "a*", "\xff")
	bounds := []string{""}
	for _, path := range paths(2, "a", "b", "*", ">", "", "\xff") {
		bounds = append(bounds, path, path+".", path+"/")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	texts := append(paths(3, "a", "b", "*"), ">", "a.>", "*.>", "*.a.>")
	for range 5000 {
		from, until := bounds[rng.IntN(len(bounds))], bounds[rng.IntN(len(bounds))]
		if rng.IntN(2) == 0 {
			until = AfterPrefix(from)
		}
		p := parse(t, texts[rng.IntN(len(texts))]).Within(from, until)
		narrowed := p.Narrowed()
		var tree Tree[bool]
		tree.Add(narrowed, true)
		for _, key := range keys {
			found := false
			tree.Match(key, func(bool) { found = true })
			if want := p.Match(key); narrowed.Match(key) != want || (found && inRange(key, from, until)) != want {
				t.Fatalf("%s in [%q %q) and %s differ for %q", p, from, until, narrowed, key)
			}
		}
	}
}
