package filestore

import "math/bits"

// A sparseIndex narrows the search for a revision in the locations of a segment. Compaction leaves
// gaps between revisions, so the position cannot be computed. A binary search of all locations has
// a cache miss at each step.
//
// The index divides the revisions into spans of equal size, and has the first location of each:
//
//	locations 0:100 1:101 2:107 3:120 4:121 5:122    spans of 16 from 100: 0 3
type sparseIndex struct {
	shift  int // a span has 1<<shift revisions
	starts []uint32
}

// spanLocations is the approximate number of locations per span.
const spanLocations = 4

// newSparseIndex returns the index of locations. It is empty if they have no gaps.
func newSparseIndex(locations []location) (x sparseIndex) {
	if len(locations) == 0 {
		return x
	}
	first := locations[0].revision
	last := locations[len(locations)-1].revision - first
	if last < uint64(len(locations)) {
		return x
	}
	x.shift = bits.Len64(last / uint64(len(locations)/spanLocations+1))
	x.starts = make([]uint32, 0, last>>x.shift+2)
	for i := range locations {
		for span := (locations[i].revision - first) >> x.shift; uint64(len(x.starts)) <= span; {
			x.starts = append(x.starts, uint32(i))
		}
	}
	x.starts = append(x.starts, uint32(len(locations)))
	return x
}

// find returns the index of a revision in the locations of a segment.
func (s *segment) find(revision uint64) (int, bool) {
	x, locations := &s.sparse, s.locations
	if len(locations) == 0 || revision < locations[0].revision {
		return 0, false
	}
	from, to := 0, len(locations)
	past := revision - locations[0].revision
	if len(x.starts) > 0 {
		span := past >> x.shift
		if span >= uint64(len(x.starts)-1) {
			return 0, false
		}
		from, to = int(x.starts[span]), int(x.starts[span+1])
	} else if past < uint64(to) && locations[past].revision == revision {
		return int(past), true
	}
	for n := to - from; n > 1; { // the compiler makes no branch that depends on a location
		half := n / 2
		if locations[from+half].revision <= revision {
			from += half
		}
		n -= half
	}
	return from, from < to && locations[from].revision == revision
}
