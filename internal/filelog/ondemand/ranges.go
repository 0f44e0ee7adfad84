package ondemand

import (
	"slices"
	"sort"
)

// Ranges is a set of keys: sorted ranges that do not touch each other. It is never modified.
type Ranges []Range

// IsEmpty reports whether the range has no key.
func (r Range) IsEmpty() bool { return r.Until != "" && r.Until <= r.From }

// endsBefore reports whether r and a range from a key do not even touch.
func (r Range) endsBefore(key string) bool { return r.Until != "" && r.Until < key }

// around returns the range that contains a key.
func (list Ranges) around(key string) (r Range, ok bool) {
	after := sort.Search(len(list), func(i int) bool { return list[i].From > key })
	if after == 0 {
		return Range{}, false
	}
	return list[after-1], list[after-1].Contains(key)
}

// Contains reports whether the set has a key.
func (list Ranges) Contains(key string) bool {
	_, ok := list.around(key)
	return ok
}

// Covers reports whether the set has all keys of a range.
func (list Ranges) Covers(r Range) bool {
	if r.IsEmpty() {
		return true
	}
	outer, ok := list.around(r.From)
	return ok && (outer.Until == "" || r.Until != "" && r.Until <= outer.Until)
}

// With returns the union of the set and a range that is not empty.
func (list Ranges) With(r Range) Ranges {
	from := sort.Search(len(list), func(i int) bool { return !list[i].endsBefore(r.From) })
	to := sort.Search(len(list), func(i int) bool { return r.endsBefore(list[i].From) })
	if from < to {
		r.From = min(r.From, list[from].From)
		if last := list[to-1]; r.Until != "" && last.Contains(r.Until) {
			r.Until = last.Until
		}
	}
	return slices.Concat(list[:from], Ranges{r}, list[to:])
}
