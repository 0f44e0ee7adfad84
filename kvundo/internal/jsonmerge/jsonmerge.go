// Package jsonmerge is a three-way merge of JSON objects, field by field, that preserves their
// text. It also copies single fields from one object into another.
//
// Only objects have fields, and they can be nested. Every other value is an atom: an array, a
// scalar, an object with duplicate names, text that is not JSON, and a value beyond the limits of
// size and depth.
//
// The order of fields, white space, escapes and the notation of a number are no change. Numbers are
// compared exactly. A null field differs from an absent one.
package jsonmerge

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

const (
	// maxSize is the size of the largest value that has fields. It bounds the memory of a merge.
	maxSize = 4 << 20
	// maxDepth is the number of levels that are split into fields. Each level scans its text again,
	// so this bounds the time per byte.
	maxDepth = 32
)

// Whole is the path of a conflict that concerns the whole value.
const Whole = ""

// Merge repeats an edit, which has changed base to edited, on top of other. It returns edited, in
// which each field that the edit has left unchanged has its value in other. All other bytes of
// edited stay. The result can share its memory with edited.
//
// If both other and edited have changed a field, and differ, edited wins. Merge then returns the
// path of that field as a conflict, such as "size.width".
//
// An edit has not changed a field if it only turns an empty value into an absent or null one, or the
// reverse, because encoders and decoders do that. But so does a user who removes an entry of a map.
// Merge therefore returns the paths of the fields that this rule has replaced in guessed.
//
// Nil stands for an absent value. Unless all three values are objects, the result is edited, with
// the conflict [Whole] if that loses a change of other.
func Merge(base, other, edited []byte) (merged []byte, conflicts, guessed []string) {
	if isIdentical(other, base) || isIdentical(other, edited) {
		return edited, nil, nil
	}
	if !isParsable(base) || !isParsable(other) || !isParsable(edited) {
		if isSameDocument(other, base) || isSameDocument(other, edited) {
			return edited, nil, nil
		}
		return edited, []string{Whole}, nil
	}
	var m merger
	merged = m.merge(base, other, edited)
	return merged, m.listed, m.guessed
}

// Carried returns the paths of the fields that differ between base and other, and that have the
// value of base in edited. Unless all three values are objects, that can only be [Whole].
func Carried(base, other, edited []byte) []string {
	if isParsable(base) && isParsable(other) && isParsable(edited) {
		m := merger{listsCarried: true}
		m.merge(base, other, edited)
		return m.listed
	}
	if isIdentical(base, edited) && !isIdentical(base, other) {
		return []string{Whole}
	}
	return nil
}

func isParsable(text []byte) bool { return len(text) <= maxSize && json.Valid(text) }

func isSameDocument(a, b []byte) bool { return isParsable(a) && isParsable(b) && isEqual(a, b, 0) }

// A merger merges values that are valid JSON, or nil.
type merger struct {
	listsCarried bool     // instead of the conflicts
	path         []string // the names that lead to the current field
	listed       []string
	guessed      []string
	pathBytes    int // of the paths in both lists
}

func (m *merger) merge(base, other, edited []byte) []byte {
	if isIdentical(other, base) || isIdentical(other, edited) {
		return edited
	}
	depth := len(m.path)
	if depth < maxDepth {
		b, o, e := parseObject(base), parseObject(other), parseObject(edited)
		if b != nil && o != nil && e != nil {
			return m.mergeObjects(b, o, e)
		}
	}
	if isEqual(other, base, depth) || isEqual(other, edited, depth) {
		return edited
	}
	isField := depth > 0
	isKept := isEqual(base, edited, depth)
	isCarried := isKept || isField && areBlank(base, edited)
	if m.listsCarried {
		if isCarried {
			m.listField(&m.listed)
		}
		return edited
	}
	// A whole value that is written again was not carried along with another field, so that write
	// is deliberate.
	if isField && isCarried {
		if !isKept {
			m.listField(&m.guessed)
		}
		return other
	}
	m.listField(&m.listed)
	return edited
}

// listField records the current field. Each path repeats the names of its parents, so the paths
// could outgrow the value by far. The list therefore ends once it has the size of the largest
// value.
func (m *merger) listField(list *[]string) {
	if m.pathBytes > maxSize {
		return
	}
	path := formatPath(m.path)
	m.pathBytes += len(path)
	*list = append(*list, path)
}

func (m *merger) mergeObjects(base, other, edited *object) []byte {
	return rebuild(edited, other, func(name string) []byte {
		m.path = append(m.path, name)
		value := m.merge(base.get(name), other.get(name), edited.get(name))
		m.path = m.path[:len(m.path)-1]
		return value
	})
}

// rebuild returns the text of edited with other values, of which nil drops a field. It keeps the
// order of the fields, and appends those that only other has.
func rebuild(edited, other *object, valueOf func(name string) []byte) []byte {
	const usualSize = 1024 // on the stack
	text := slices.Grow(make([]byte, 0, usualSize), edited.size)
	text = append(text, edited.opening...)
	add := func(f field) {
		value := valueOf(f.name)
		if value == nil {
			return
		}
		if len(text) > len(edited.opening) {
			text = append(text, f.beforeComma...)
			text = append(text, ',')
		}
		text = append(text, f.label...)
		text = append(text, value...)
	}
	for _, f := range edited.fields {
		add(f)
	}
	for _, f := range other.fields {
		if edited.get(f.name) == nil {
			add(f)
		}
	}
	return slices.Concat(text, edited.closing) // a plan keeps it, so it has no spare capacity
}

// formatPath joins names with dots. It quotes the names that would make the path ambiguous.
func formatPath(names []string) string {
	parts := slices.Clone(names)
	for i, name := range parts {
		if name == "" || strings.ContainsAny(name, `."`) {
			parts[i] = strconv.Quote(name)
		}
	}
	return strings.Join(parts, ".")
}

func isIdentical(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }
