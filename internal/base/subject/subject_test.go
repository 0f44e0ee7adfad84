package subject

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// paths returns all sequences of one to n tokens.
func paths(n int, tokens ...string) (all []string) {
	last := []string{""}
	for range n {
		var longer []string
		for _, p := range last {
			for _, token := range tokens {
				longer = append(longer, strings.TrimPrefix(p+"."+token, "."))
			}
		}
		all = append(all, longer...)
		last = longer
	}
	return all
}

// matches is the definition of Match, over lists of tokens.
func matches(pattern, key []string) bool {
	switch {
	case len(pattern) == 0 || len(key) == 0:
		return len(pattern) == len(key)
	case pattern[0] == ">":
		return true
	}
	return (pattern[0] == "*" || pattern[0] == key[0]) && matches(pattern[1:], key[1:])
}

func parse(t *testing.T, text string) Pattern {
	t.Helper()
	p, reason := Parse(text)
	require.Empty(t, reason, text)
	return p
}

// Match, a Tree and Covering agree with the definition, for all short patterns and keys.
func TestAllShortPatterns(t *testing.T) {
	keys := paths(4, "a", "b", "z")
	texts := append(paths(3, "a", "b", "*", "a*"), ">")
	for _, p := range paths(2, "a", "b", "*") {
		texts = append(texts, p+".>")
	}
	var tree Tree[string]
	matching := map[string][]string{} // keys by pattern
	for _, text := range texts {
		p := parse(t, text)
		tree.Add(p, text)
		for _, key := range keys {
			want := matches(strings.Split(text, "."), strings.Split(key, "."))
			require.Equal(t, want, p.Match(key), "%s %s", text, key)
			if want {
				require.True(t, strings.HasPrefix(key, p.Prefix))
				matching[text] = append(matching[text], key)
			}
		}
	}
	for _, key := range keys {
		var found []string
		tree.Match(key, func(text string) { found = append(found, text) })
		want := slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return !slices.Contains(matching[text], key) })
		require.ElementsMatch(t, want, found, key)
	}
	for _, text := range texts {
		if strings.Contains(text, "a*") { // matches no key, so every pattern would cover it
			continue
		}
		var found []string
		tree.Covering(parse(t, text), func(other string) { found = append(found, other) })
		for _, other := range texts {
			covers := !slices.ContainsFunc(matching[text], func(key string) bool { return !slices.Contains(matching[other], key) })
			require.Equal(t, covers, slices.Contains(found, other), "%s covers %s", other, text)
		}
	}
	for _, text := range texts {
		tree.Remove(parse(t, text), text)
	}
	require.Empty(t, tree.root.tokens)
	require.Empty(t, tree.root.values.list)
	require.Empty(t, tree.root.rest.list)
}
