package reservation

import (
	"slices"
	"sort"

	"github.com/revkv/kv/internal/subject"
)

// A Set holds keys and ranges of keys. A lookup does not visit unrelated ranges, so its cost does
// not grow with their number. The zero Set is empty.
type Set struct {
	keys     map[string]struct{}
	byText   map[string]*spans    // the bounds with which each pattern was added
	matching subject.Tree[*spans] // the same, found by key
}

// AddKey adds a key, and reports whether it is new.
func (s *Set) AddKey(key string) (grew bool) {
	if s.Contains(key) {
		return false
	}
	if s.keys == nil {
		s.keys = map[string]struct{}{}
	}
	s.keys[key] = struct{}{}
	return true
}

// AddRange adds the keys that match a pattern within its bounds. It returns false if the same
// pattern was added before with these bounds or wider ones.
func (s *Set) AddRange(p subject.Pattern) (grew bool) {
	if p.Until != "" && p.Until <= p.From {
		return false
	}
	bounds := s.byText[p.String()]
	if bounds == nil {
		if s.byText == nil {
			s.byText = map[string]*spans{}
		}
		bounds = new(spans)
		s.byText[p.String()] = bounds
		s.matching.Add(p, bounds)
	}
	return bounds.add(span{p.From, p.Until})
}

// Contains reports whether the set contains a key. A nil Set is empty.
func (s *Set) Contains(key string) bool {
	if s == nil {
		return false
	}
	_, found := s.keys[key]
	if !found && s.byText != nil {
		s.matching.Match(key, func(bounds *spans) { found = found || bounds.contains(key) })
	}
	return found
}

// A span is the keys with from <= key < until. An empty until is no bound.
type span struct{ from, until string }

func (s span) endsBefore(key string) bool { return s.until != "" && s.until < key }

// spans are sorted, and neither overlap nor touch.
type spans []span

// add merges a span with those that it overlaps or touches, and reports whether it adds any key.
func (list *spans) add(s span) (grew bool) {
	old := *list
	first := sort.Search(len(old), func(i int) bool { return !old[i].endsBefore(s.from) })
	end := sort.Search(len(old), func(i int) bool { return s.endsBefore(old[i].from) })
	if first < end {
		s.from = min(s.from, old[first].from)
		if last := old[end-1]; last.until == "" || s.endsBefore(last.until) {
			s.until = last.until
		}
		if s == old[first] {
			return false
		}
	}
	*list = slices.Replace(old, first, end, s)
	return true
}

func (list spans) contains(key string) bool {
	i := sort.Search(len(list), func(i int) bool { return list[i].until == "" || key < list[i].until })
	return i < len(list) && list[i].from <= key
}
