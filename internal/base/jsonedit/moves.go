package jsonedit

import (
	"bytes"
	"encoding/json"
	"slices"
)

// A program can move an object to another array or key, such as a task from "open" to "done". The first
// pass of a merger notes the objects that have left their places, and the second recognizes them: by
// their ID, or because they are unchanged. An object that only resembles one of them fails the edit.

// A departure is a stored object that is no longer in its place.
type departure struct {
	stored, known []byte
	lost          *loss // nil if the type changes only names and spellings
	isReplaced    bool  // an object is in its place, which may be the same one with another name
}

// moves has the departures of an edit.
type moves struct {
	byValue, byLabel map[string][]*departure
	isSearching      bool // in the second pass

	// newcomers are the elements of the arrays that have lost one. Their array has already ruled out that
	// they are the same.
	newcomers map[string]bool
}

// beginSearch begins the second pass, if that is necessary.
func (s *moves) beginSearch() bool {
	s.isSearching = len(s.byValue) > 0
	return s.isSearching
}

// leave notes a value that the edit has removed, and the objects in it. siblings are the edited elements
// of its array, or nil.
func (s *moves) leave(stored, known []byte, siblings []json.RawMessage) {
	if s.isSearching || known == nil || bytes.Equal(stored, known) {
		return
	}
	if len(siblings) > 0 && !s.newcomers[string(siblings[len(siblings)-1])] {
		if s.newcomers == nil {
			s.newcomers = map[string]bool{}
		}
		for _, element := range siblings {
			s.newcomers[string(element)] = true
		}
	}
	switch {
	case isObject(stored) && isObject(known):
		s.add(&departure{stored: stored, known: known})
		before, after := objectOf(stored), objectOf(known)
		for _, name := range before.names {
			ownName, _ := after.find(name)
			s.leave(before.values[name], after.values[ownName], nil)
		}
	case isArray(stored):
		before, after := arrayOf(stored), arrayOf(known)
		for i := range min(len(before), len(after)) {
			s.leave(before[i], after[i], nil)
		}
	}
}

func (s *moves) add(d *departure) {
	if s.byValue == nil {
		s.byValue = map[string][]*departure{}
		s.byLabel = map[string][]*departure{}
	}
	d.lost = lossOf("", d.stored, d.known)
	s.byValue[string(d.known)] = append(s.byValue[string(d.known)], d)
	if label, _ := labelOf(objectOf(d.known)); label != "" {
		s.byLabel[label] = append(s.byLabel[label], d)
	}
}

// labelOf returns the field that identifies an object best, with its value: the ID, or else the first
// string. It returns "" if there is none.
func labelOf(o *object) (label string, byID bool) {
	i := slices.IndexFunc(o.names, isID)
	byID = i >= 0
	if !byID {
		i = slices.IndexFunc(o.names, func(name string) bool { return o.values[name][0] == '"' })
	}
	if i < 0 || isEmpty(o.values[o.names[i]]) {
		return "", false
	}
	return o.names[i] + ":" + string(o.values[o.names[i]]), byID
}

// origin returns the stored and the known form of an edited object, given those that were in its place
// or nil.
func (m *merger) origin(stored, known, edited []byte) (_, _ []byte) {
	s := &m.moves
	after := objectOf(edited)
	label, byID := labelOf(after)
	oldLabel, _ := labelOf(objectOf(known))
	if !s.isSearching {
		if label != oldLabel && oldLabel != "" && !bytes.Equal(stored, known) {
			s.add(&departure{stored: stored, known: known, isReplaced: true})
		}
		return stored, known
	}
	if known != nil && label == oldLabel && label != "" || bytes.Equal(known, edited) {
		return stored, known
	}
	candidates := s.byValue[string(edited)]
	isCertain := len(candidates) == 1 && (byID || known == nil || !candidates[0].isReplaced)
	if len(candidates) == 0 && (byID || !s.newcomers[string(edited)]) {
		candidates = s.byLabel[label]
		isCertain = len(candidates) == 1 && byID
	}
	if len(candidates) == 0 || !haveSameType(objectOf(candidates[0].known), after) {
		return stored, known
	}
	if isCertain {
		return candidates[0].stored, candidates[0].known
	}
	if m.err == nil {
		if i := slices.IndexFunc(candidates, func(d *departure) bool { return d.lost != nil }); i >= 0 {
			m.err = candidates[i].lost.error("an object", "moved that object")
		}
	}
	return stored, known
}

// haveSameType reports whether one object has all fields of the other. omitempty explains the rest.
func haveSameType(a, b *object) bool {
	if len(a.names) > len(b.names) {
		a, b = b, a
	}
	return !slices.ContainsFunc(a.names, func(name string) bool { return b.values[name] == nil })
}
