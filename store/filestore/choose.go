package filestore

import (
	"cmp"
)

// chooseSegments returns the segments for the next step, or nil. If the bucket has too much
// garbage, these are the segment with the largest share of it and its neighbors. Otherwise they are
// small segments. l.mu is held.
func (l *log) chooseSegments() []*segment {
	if l.unsealed != nil { // first, because it may have the replacements of records in other segments
		return []*segment{l.unsealed}
	}
	worst, share := -1, l.compaction.urgent
	if l.reserve.isFull() {
		share = cmp.Or(share, 1.0/looks)
	}
	full := share > 0
	stuck := full && l.isStuck()
	for i, seg := range l.segments {
		if stuck && seg.live > 0 {
			continue
		}
		if s := float64(seg.waste-seg.kept) / float64(seg.size); s > share && (full && !seg.damaged || l.wasteful(seg)) {
			worst, share = i, s
		}
	}
	switch {
	case worst >= 0 && full:
		return l.segments[worst : worst+1 : worst+1]
	case full:
		return nil // merging small segments frees little
	case worst < 0 || l.excess() <= 0:
		return l.smallSegments()
	}
	// A step needs space for its copy until it is done, so it takes half a segment at most.
	limit, sum := l.segmentSize()/2, l.segments[worst].needs()
	joins := func(seg *segment) bool {
		if !l.wasteful(seg) || sum+seg.needs() > limit {
			return false
		}
		sum += seg.needs()
		return true
	}
	from, to := worst, worst+1
	for to < len(l.segments) && joins(l.segments[to]) {
		to++
	}
	for from > 0 && joins(l.segments[from-1]) {
		from--
	}
	return l.segments[from:to:to]
}

// excess returns by how many bytes garbage exceeds the share of Options.Garbage, or will exceed it
// before the next look. l.mu is held.
func (l *log) excess() int64 {
	garbage := l.segmentSize()/looks + l.compaction.trimmedMax
	total := l.segmentSize() / looks
	if seg := l.active; seg != nil {
		total += seg.end
		garbage += seg.end - seg.start - seg.bytes
	}
	for _, seg := range l.segments {
		total += seg.size
		garbage += seg.waste
	}
	return garbage - int64(l.opts.Garbage*float64(total))
}

// wasteful reports whether a segment has enough garbage to be rewritten.
func (l *log) wasteful(seg *segment) bool {
	return !seg.damaged && float64(seg.waste) > float64(seg.size)*l.opts.Garbage/2
}

// needs returns the approximate size of the segment after compaction.
func (s *segment) needs() int64 { return s.size - s.waste }

// smallSegments returns adjacent segments to merge into one of normal size. None has more than half
// of the total, so a record is copied only as often as the bucket doubles. l.mu is held.
func (l *log) smallSegments() []*segment {
	limit := l.segmentSize()
	for from := 0; from+minMerge <= len(l.segments); from++ {
		sum, largest := int64(0), int64(0)
		to := from
		for ; to < len(l.segments) && !l.segments[to].damaged && sum+l.segments[to].needs() <= limit; to++ {
			sum += l.segments[to].needs()
			largest = max(largest, l.segments[to].needs())
		}
		if to-from >= minMerge && largest <= sum/2 {
			return l.segments[from:to:to]
		}
	}
	return nil
}
