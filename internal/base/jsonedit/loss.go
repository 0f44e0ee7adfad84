package jsonedit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// A loss is a field of a stored value that its type cannot write again.
type loss struct {
	name      string
	isUnknown bool // otherwise the type changes the value, as it does with a large ID in a float64
}

func (l *loss) error(holder, doubt string) error {
	problem := "which the type lacks"
	if !l.isUnknown {
		problem = "whose value the type cannot hold"
	}
	return fmt.Errorf("%s has the field %q, %s, and the edit may have %s: add the field to the type, "+
		"or replace the value with Update", holder, l.name, problem, doubt)
}

// lossOf returns a loss in the value of a field, or nil. It prefers an unknown field.
func lossOf(name string, stored, known []byte) (lost *loss) {
	note := func(other *loss) {
		if lost == nil || other != nil && other.isUnknown && !lost.isUnknown {
			lost = other
		}
	}
	switch {
	case bytes.Equal(stored, known), stored == nil, isEmpty(stored):
	case known == nil:
		return &loss{name, true}
	case isObject(stored):
		before, after := objectOf(stored), objectOf(known)
		for _, name := range before.names {
			ownName, _ := after.find(name)
			note(lossOf(name, before.values[name], after.values[ownName]))
		}
	case isArray(stored):
		before, after := arrayOf(stored), arrayOf(known)
		for i := range min(len(before), len(after)) {
			note(lossOf(name, before[i], after[i]))
		}
	case !isRespelled(stored, known):
		return &loss{name, false}
	}
	return lost
}

// isEmpty recognizes the values that a known field can have if omitempty leaves it out.
func isEmpty(value []byte) bool {
	return slices.Contains([]string{`null`, `false`, `0`, `""`, `[]`, `{}`}, string(value))
}

// isRespelled reports whether two strings, numbers or times differ only as 1.0 and 1 do.
func isRespelled(stored, known []byte) bool {
	var then, again time.Time
	if then.UnmarshalJSON(stored) == nil && again.UnmarshalJSON(known) == nil {
		return then.Equal(again)
	}
	const exactDigits = 15 // of a float64
	var a, b any
	if json.Unmarshal(stored, &a) != nil || json.Unmarshal(known, &b) != nil {
		return false
	}
	_, isNumber := a.(float64)
	return a == b && (!isNumber || len(stored) <= exactDigits)
}
