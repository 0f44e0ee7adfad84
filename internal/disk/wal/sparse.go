package wal

import "math/bits"

// A sparseIndex narrows the search for a revision in the locations of a segment. Compaction leaves
// gaps between revisions, so the position cannot be computed, and a binary search of all locations
// has a cache miss at each step.
//
// The index divides the revisions into spans of equal size, and holds the first location of each:
//
//	locations 0:100 1:101 2:107 3:120 4:121 5:122    spans of 16 from 100: 0 3
type sparseIndex struct {
	shift  int // a span covers 1<<shift revisions
	starts []uint32
}

// locationsPerSpan is the approximate number of locations in a span.
const locationsPerSpan = 4

// newSparseIndex returns the index of locations. It is empty if their revisions have no gaps.
func newSparseIndex(locations []location) sparseIndex {
	if len(locations) == 0 {
		return sparseIndex{}
	}
	first := locations[0].revision
	width := locations[len(locations)-1].revision - first
	if width < uint64(len(locations)) {
		return sparseIndex{}
	}
	shift := bits.Len64(width / uint64(len(locations)/locationsPerSpan+1))
	starts := make([]uint32, 0, width>>shift+2)
	for i := range locations {
		span := (locations[i].revision - first) >> shift
		for uint64(len(starts)) <= span {
			starts = append(starts, uint32(i))
		}
	}
	starts = append(starts, uint32(len(locations)))
	return sparseIndex{shift: shift, starts: starts}
}

// A locator finds the records of a segment by revision.
type locator struct {
	locations []location
	sparse    sparseIndex // of the locations of a sealed segment
}

// candidates returns the range of locations in which a revision is, if they have it.
func (s *locator) candidates(revision uint64) (from, to int) {
	if len(s.locations) == 0 || revision < s.locations[0].revision {
		return 0, 0
	}
	distance := revision - s.locations[0].revision
	if starts := s.sparse.starts; len(starts) > 0 {
		span := distance >> s.sparse.shift
		if span >= uint64(len(starts)-1) {
			return 0, 0
		}
		return int(starts[span]), int(starts[span+1])
	}
	if last := len(s.locations) - 1; s.locations[last].revision-s.locations[0].revision > uint64(last) {
		return 0, len(s.locations) // an active segment with gaps
	}
	if distance >= uint64(len(s.locations)) {
		return 0, 0
	}
	return int(distance), int(distance) + 1
}

// find returns the index of a revision in the locations.
func (s *locator) find(revision uint64) (i int, ok bool) {
	from, to := s.candidates(revision)
	// A binary search that compiles to conditional moves instead of unpredictable branches.
	for n := to - from; n > 1; {
		half := n / 2
		if s.locations[from+half].revision <= revision {
			from += half
		}
		n -= half
	}
	return from, from < to && s.locations[from].revision == revision
}
