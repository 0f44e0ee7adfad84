package subject

import (
	"slices"
	"strings"
)

// A Set is a list of patterns. A key matches it if it matches one of them.
type Set struct {
	Patterns []Pattern
	tree     *Tree[int] // nil if there is only one pattern
}

// NewSet returns the union of patterns. No patterns mean all keys. It is not ok if one pattern
// matches every key that another one matches; covering and covered are then their indexes.
func NewSet(patterns []Pattern) (s Set, covering, covered int, ok bool) {
	switch len(patterns) {
	case 0:
		return Set{Patterns: []Pattern{All}}, 0, 0, true
	case 1:
		return Set{Patterns: patterns}, 0, 0, true
	}
	s = Set{Patterns: patterns, tree: &Tree[int]{}}
	for i, p := range patterns {
		s.tree.Add(p, i)
	}
	for i, p := range slices.Backward(patterns) {
		covering = i
		s.tree.Covering(p, func(other int) {
			if other != i {
				covering = other
			}
		})
		if covering != i {
			return s, covering, i, false
		}
	}
	return s, 0, 0, true
}

// Cover returns patterns that match all keys of s, and whose ranges of keys do not overlap. They
// can match other keys too:
//
//	a.*.x  a.*.y  a.b  c.*  d    are covered by    a.>  c.*  d
func (s *Set) Cover() []Pattern {
	if len(s.Patterns) == 1 {
		return s.Patterns
	}
	sorted := slices.Clone(s.Patterns)
	slices.SortFunc(sorted, func(a, b Pattern) int { return strings.Compare(a.Prefix, b.Prefix) })
	cover := sorted[:1]
	for _, p := range sorted[1:] {
		last := &cover[len(cover)-1]
		if last.Exact || !strings.HasPrefix(p.Prefix, last.Prefix) {
			cover = append(cover, p)
		} else if !last.OnlyBounds() {
			last.text = last.Prefix + ">"
		}
	}
	return cover
}

// Match reports whether key matches one of the patterns.
func (s *Set) Match(key string) (found bool) {
	if s.tree == nil {
		return s.Patterns[0].Match(key)
	}
	s.tree.Match(key, func(int) { found = true })
	return found && s.Patterns[0].inBounds(key) // all patterns have the same bounds
}

// Within returns s restricted to a range of keys: see [Pattern.Within].
func (s Set) Within(from, until string) Set {
	bounded := make([]Pattern, len(s.Patterns))
	for i, p := range s.Patterns {
		bounded[i] = p.Within(from, until)
	}
	s.Patterns = bounded
	return s
}

// MatchAny returns a function that reports whether a key matches one of some patterns without bounds.
func MatchAny(patterns []Pattern) func(key string) bool {
	if len(patterns) == 1 {
		return patterns[0].Match
	}
	s := &Set{Patterns: patterns, tree: &Tree[int]{}}
	for i, p := range patterns {
		s.tree.Add(p, i)
	}
	return s.Match
}
