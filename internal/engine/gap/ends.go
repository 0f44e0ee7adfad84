package gap

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"time"
)

// Ends records when kept values stopped being current, if the marker or value that replaced them
// expires before they do. Without that record, a value would seem to have been current until the
// next kept version of its key. Each entry has the revision of the value and that of its successor,
// called the marker here, so it needs no key:
//
//	1 put a   2 delete a, expired   3 put b   4 put a     the entry is (1, 2)
//
// The entries are sorted by marker. Each is encoded as two varints: the difference to the previous
// marker, and the distance of the value from its marker.
type Ends []byte

const (
	// maxEnds keeps the saved Gaps at about a megabyte. A loss of all keys covers the later markers.
	maxEnds = 1 << 18
	// endsPause is the least time between two saves of Ends after the first maxLossSaves. An open loss
	// covers the markers that are written and expire in between.
	endsPause = int64(30 * time.Second)
)

// All yields each value with its marker.
func (ends Ends) All() iter.Seq2[uint64, uint64] {
	return func(yield func(value, marker uint64) bool) {
		var marker uint64
		for rest := ends; ; {
			step, n := binary.Uvarint(rest)
			if n <= 0 {
				return
			}
			distance, m := binary.Uvarint(rest[n:])
			marker += step
			if m <= 0 || !yield(marker-distance, marker) {
				return
			}
			rest = rest[n+m:]
		}
	}
}

// An EndList is the argument of [Tracker.SetEnds].
type EndList struct {
	ends    Ends
	omitted uint64 // the first marker that did not fit, or 0
}

// ListEnds encodes a map from the revision of each value to that of the marker that replaced it.
func ListEnds(markers map[uint64]uint64) (list EndList) {
	type end struct{ value, marker uint64 }
	sorted := make([]end, 0, len(markers))
	for value, marker := range markers {
		sorted = append(sorted, end{value, marker})
	}
	slices.SortFunc(sorted, func(a, b end) int {
		return cmp.Or(cmp.Compare(a.marker, b.marker), cmp.Compare(a.value, b.value))
	})
	if len(sorted) > maxEnds {
		list.omitted = sorted[maxEnds].marker
		sorted = sorted[:maxEnds]
	}
	var previous uint64
	for _, e := range sorted {
		list.ends = binary.AppendUvarint(list.ends, e.marker-previous)
		list.ends = binary.AppendUvarint(list.ends, e.marker-e.value)
		previous = e.marker
	}
	return list
}

// NoteEnd is called when a marker expires that the saved Ends do not list. It reports whether the
// caller must call SetEnds before the next append. Ends can be large, so after the first
// maxLossSaves saves it asks for that at most once per endsPause. In between, it records an open
// loss instead, which says that the key may have been deleted at any revision. The next SetEnds
// removes that loss.
func (t *Tracker) NoteEnd(key string, now int64) (isDue bool) {
	if t.lossSaves < maxLossSaves || now-t.endsSetAt >= endsPause {
		t.unsaved = true
		return true
	}
	t.cover(Loss{Keys: keysOf(key), Until: never, Deleted: true}, now)
	return false
}

// HasEnds reports whether SetEnds would change nothing.
func (t *Tracker) HasEnds(list EndList) bool {
	return slices.Equal(t.losses.Ends, list.ends) && list.omitted == 0 && !slices.ContainsFunc(t.open, isDeletion)
}

// SetEnds makes a complete list part of the next save, in place of the open losses of markers.
func (t *Tracker) SetEnds(list EndList, now int64) {
	t.losses.Ends = list.ends
	t.omittedEnds = list.omitted
	t.endsSetAt = now
	t.open = slices.DeleteFunc(t.open, isDeletion)
	t.unsaved = true
}

// lossesOfEnds returns the open loss that covers the ends beyond maxEnds, if there are any.
func (t *Tracker) lossesOfEnds() List {
	if t.omittedEnds == 0 {
		return nil
	}
	l := AnyDeletion(0)
	l.From = t.omittedEnds
	return List{l}
}

func isDeletion(l Loss) bool { return l.Deleted }
