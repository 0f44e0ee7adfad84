package wal

import "encoding/binary"

// minMerge is the minimum number of small segments that are worth merging.
const minMerge = 8

// chooseSegments returns the adjacent segments that the next step rewrites, or nil. l.mu is held.
func (l *Log) chooseSegments() []*segment {
	if l.frozen != nil {
		// It goes first, because it may hold the successors of dead records in other segments.
		return []*segment{l.frozen}
	}
	if l.compaction.urgentRatio > 0 {
		return l.chooseForSpace(l.compaction.urgentRatio)
	}
	// A sweep alternates with other steps, so that it ends and new garbage stays bounded.
	forSweep := l.chooseForSweep()
	if forSweep != nil && l.compaction.steps%2 == 0 {
		return forSweep
	}
	if forGarbage := l.chooseForGarbage(); forGarbage != nil {
		return forGarbage
	}
	return forSweep
}

// chooseForGarbage returns the segments that background compaction rewrites next, or nil.
func (l *Log) chooseForGarbage() []*segment {
	if l.env.Reserve.IsDepleted() {
		return l.chooseForSpace(fullDiskRatio)
	}
	worst := l.worstSegment(0, l.isWorthRewriting)
	if worst >= 0 && l.excessGarbage() > 0 {
		return l.withNeighbors(worst)
	}
	if seg := l.chooseForTombstones(); seg != nil {
		return []*segment{seg}
	}
	return l.chooseSmallSegments()
}

// worstSegment returns the index of the eligible segment with the largest share of garbage, or -1
// if no share exceeds minRatio.
func (l *Log) worstSegment(minRatio float64, eligible func(*segment) bool) int {
	worst := -1
	worstRatio := minRatio
	for i, seg := range l.segments {
		ratio := float64(seg.garbage-seg.keptGarbage) / float64(seg.size)
		if ratio > worstRatio && eligible(seg) {
			worst = i
			worstRatio = ratio
		}
	}
	return worst
}

// chooseForSpace chooses for a full disk: one segment at a time, and no merges, which free little.
// While compaction is stalled, only segments without live records qualify, which need no copy.
func (l *Log) chooseForSpace(minRatio float64) []*segment {
	stalled := l.isStalled()
	worst := l.worstSegment(minRatio, func(seg *segment) bool {
		return seg.corrupt == nil && (!stalled || seg.liveRecords == 0)
	})
	if worst < 0 {
		return nil
	}
	return []*segment{l.segments[worst]}
}

// chooseForTombstones returns a segment to rewrite for its tombstones, or nil.
//
// A tombstone is obsolete once its record has left the files. Only a rewrite finds out which ones
// are, so they do not count as the garbage of a segment. But the log needs just one tombstone per
// dead record. If it has far more, the segments with many tombstones take turns, oldest file first.
func (l *Log) chooseForTombstones() *segment {
	const copies = 2 // in a frame, and in the index
	minShare := l.env.GarbageRatio / 2
	var oldest *segment
	var total, tombstoneBytes int64
	deadRecords := int64(len(l.compaction.queued))
	for _, seg := range l.segments {
		total += seg.size
		tombstoneBytes += seg.tombstoneBytes
		deadRecords += int64(len(seg.locations) - seg.liveRecords)
		hasMany := float64(copies*seg.tombstoneBytes) > minShare*float64(seg.size)
		if !hasMany || seg.tombstonesNeeded || seg.corrupt != nil {
			continue
		}
		if oldest == nil || seg.Number < oldest.Number {
			oldest = seg
		}
	}
	obsolete := copies * (tombstoneBytes - deadRecords*binary.MaxVarintLen64)
	if obsolete <= max(int64(minShare*float64(total)), l.segmentSize()/checksPerSegment) {
		return nil
	}
	return oldest
}

// withNeighbors returns the segment at index i and its neighbors that are worth rewriting. A step
// needs space for its copy until it commits, so the neighbors fill at most half a segment.
func (l *Log) withNeighbors(i int) []*segment {
	budget := l.segmentSize()/2 - l.segments[i].compactedSize()
	fits := func(seg *segment) bool { return l.isWorthRewriting(seg) && seg.compactedSize() <= budget }
	from, to := i, i+1
	for to < len(l.segments) && fits(l.segments[to]) {
		budget -= l.segments[to].compactedSize()
		to++
	}
	for from > 0 && fits(l.segments[from-1]) {
		budget -= l.segments[from-1].compactedSize()
		from--
	}
	return l.segments[from:to:to]
}

// chooseSmallSegments returns adjacent segments to merge into one of normal size. None of them has
// more than half of their total size, so a record is copied only as often as the bucket doubles.
func (l *Log) chooseSmallSegments() []*segment {
	limit := l.segmentSize()
	for from := 0; from+minMerge <= len(l.segments); from++ {
		var total, largest int64
		to := from
		for ; to < len(l.segments); to++ {
			seg := l.segments[to]
			if seg.corrupt != nil || total+seg.compactedSize() > limit {
				break
			}
			total += seg.compactedSize()
			largest = max(largest, seg.compactedSize())
		}
		if to-from >= minMerge && largest <= total/2 {
			return l.segments[from:to:to]
		}
	}
	return nil
}

// isWorthRewriting reports whether a segment has at least half the share of garbage that starts
// compaction.
func (l *Log) isWorthRewriting(seg *segment) bool {
	return seg.corrupt == nil && float64(seg.garbage) > float64(seg.size)*l.env.GarbageRatio/2
}

// excessGarbage returns by how many bytes the garbage of the log exceeds Env.GarbageRatio, counting
// the garbage that can accumulate until the next check. l.mu is held.
func (l *Log) excessGarbage() int64 {
	untilNextCheck := l.segmentSize() / checksPerSegment
	garbage := untilNextCheck + l.compaction.queuedBytes
	total := untilNextCheck
	if l.active != nil {
		total += l.active.end
		garbage += l.active.deadBytes()
	}
	for _, seg := range l.segments {
		total += seg.size
		garbage += seg.garbage
	}
	return garbage - int64(l.env.GarbageRatio*float64(total))
}
