package subject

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
	ok = true
	for i, p := range patterns {
		s.tree.Covering(p, func(other int) {
			if other != i {
				covering, covered = other, i
				ok = false
			}
		})
	}
	return s, covering, covered, ok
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
