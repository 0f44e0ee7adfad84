package jsonedit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
)

// A program can move an object to another array or key, such as a task from "open" to "done". The first
// pass of a merger notes the objects that have left their places, and the second recognizes them: by
// their ID, or because they are unchanged. An object that only resembles one of them fails the edit. One
// that stays in its place has not moved, however it changes, unless it gets another ID.

// A departure is a stored object that is no longer in its place.
type departure struct {
	stored, known []byte
	lost          *loss // nil if the type changes only names and spellings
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
		s.add(stored, known)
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

func (s *moves) add(stored, known []byte) {
	if s.byValue == nil {
		s.byValue = map[string][]*departure{}
		s.byLabel = map[string][]*departure{}
	}
	d := &departure{stored, known, lossOf("", stored, known)}
	s.byValue[string(known)] = append(s.byValue[string(known)], d)
	if label := objectOf(known).label(); label != "" {
		s.byLabel[label] = append(s.byLabel[label], d)
	}
}

// label returns the field that identifies an object best, with its value: the ID, or else the title.
func (o *object) label() string { return cmp.Or(o.id(), o.title()) }

// id returns the ID of an object with the name of its field, or "".
func (o *object) id() string { return o.field(isID) }

// title is id for the first string.
func (o *object) title() string {
	return o.field(func(name string) bool { return o.values[name][0] == '"' })
}

func (o *object) field(matches func(name string) bool) string {
	i := slices.IndexFunc(o.names, matches)
	if i < 0 || isEmpty(o.values[o.names[i]]) {
		return ""
	}
	return o.names[i] + ":" + string(o.values[o.names[i]])
}

// origin returns the stored and the known form of an edited object, given those that were in its place
// or nil.
func (m *merger) origin(stored, known, edited []byte) (_, _ []byte) {
	s := &m.moves
	after := objectOf(edited)
	isReplaced := known != nil && objectOf(known).id() != after.id()
	if !s.isSearching {
		if isReplaced && !bytes.Equal(stored, known) {
			s.add(stored, known)
		}
		return stored, known
	}
	candidates := s.byValue[string(edited)]
	isCertain := len(candidates) == 1
	isNew := known == nil || isReplaced
	if len(candidates) == 0 && isNew && (after.id() != "" || !s.newcomers[string(edited)]) {
		candidates = s.byLabel[after.label()]
		isCertain = len(candidates) == 1 && after.id() != ""
	}
	if len(candidates) == 0 || bytes.Equal(known, edited) {
		return stored, known
	}
	if objectOf(candidates[0].known).title() != after.title() { // numbers are IDs only within their list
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

// rejectSwap fails the edit if objects without IDs have only changed places within an object. They may
// as well have exchanged their states.
func (m *merger) rejectSwap(stored, known, edited *object) {
	surplus := map[string]int{}
	var changed []string
	for _, name := range known.names {
		before, after := known.values[name], edited.values[name]
		if isObject(before) && isObject(after) && !bytes.Equal(before, after) {
			surplus[string(before)]++
			surplus[string(after)]--
			changed = append(changed, name)
		}
	}
	maps.DeleteFunc(surplus, func(_ string, n int) bool { return n == 0 })
	for i := 0; i < len(changed) && len(surplus) == 0; i++ {
		name := changed[i]
		storedName, _ := stored.find(name)
		lost := lossOf(name, stored.values[storedName], known.values[name])
		if lost != nil && objectOf(known.values[name]).id() == "" {
			m.err = lost.error("an object", "swapped that object")
		}
	}
}
