package rollback

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/revkv/kv"
)

// A Kind says what reverting a change does to its key. The most dangerous kind is the lowest.
type Kind int

// The kinds of changes.
const (
	Deletes    Kind = iota // the key loses its value
	Overwrites             // the key gets another value
	Recreates              // the key has no value now, and gets one
	KeepsValue             // only the headers or the deadline change

	kindCount
)

// KindOf returns the kind of a change.
func KindOf(c kv.Change) Kind {
	switch {
	case c.Before.Operation != kv.Put:
		return Deletes
	case c.Now.Operation != kv.Put:
		return Recreates
	case bytes.Equal(c.Before.Value, c.Now.Value):
		return KeepsValue
	}
	return Overwrites
}

// SortByKind puts the dangerous changes first, so that even a truncated preview shows them. Changes
// of one kind keep their order.
func SortByKind(changes []kv.Change) {
	slices.SortStableFunc(changes, func(a, b kv.Change) int { return cmp.Compare(KindOf(a), KindOf(b)) })
}

// Counts holds the number of changes of each Kind.
type Counts [kindCount]int

// Count counts changes by their kind.
func Count(changes []kv.Change) (counts Counts) {
	for _, c := range changes {
		counts[KindOf(c)]++
	}
	return counts
}

// String lists the kinds that occur, as in "2 to delete, 295 to overwrite".
func (c Counts) String() string {
	phrases := [kindCount]string{
		Deletes:    "to delete",
		Overwrites: "to overwrite",
		Recreates:  "to recreate",
		KeepsValue: "with the same value",
	}
	var parts []string
	for kind, n := range c {
		if n > 0 {
			parts = append(parts, humanize.Comma(int64(n))+" "+phrases[kind])
		}
	}
	return strings.Join(parts, ", ")
}
