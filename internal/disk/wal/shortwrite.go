package wal

import (
	"math/bits"
	"slices"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
)

// A log that finds keys on demand appends without decoding its indexes, as long as it changes
// little. Each such program leaves a small segment. The one that finds enough of these at the end of
// the log merges them in Close, and needs only their own indexes for that.
//
// But compaction sees garbage only in decoded indexes. So the numbers of the files are divided into
// periods, and a program decodes all indexes if it has to merge a file of an earlier period. A period
// has maxPeriod files, or fewer if so many programs like this one would change more than half a
// segment. With segments of 32 MiB, one that changes 400 KiB has periods of 64 files.
//
// Each file is in an earlier period sooner or later, so no sequence of programs escapes this rule.
// Compaction prefers garbage to a merge that is not overdue, so that file remains, and the next
// programs decode too, until the garbage is reclaimed.

const (
	// earlyShare is the ratio of the size of a segment to the bytes that can be appended and trimmed
	// before the indexes are decoded. The segments of such programs are small enough to be merged.
	earlyShare = 2 * minMerge
	// maxPeriod is the number of files after which even the smallest changes decode the indexes.
	maxPeriod = 128
)

// prepareAppend decodes the indexes, unless compaction can wait. a.mu is held.
func (a *appender) prepareAppend(recs []store.Record, trim []uint64) error {
	found := a.set.readers.found.Load()
	if found == nil || a.env.Reserve.IsDepleted() {
		return a.set.loadIndexes()
	}
	if isFirst := a.earlyBytes == 0; isFirst {
		a.planMerge()
	}
	a.earlyBytes += maxFrameSize(recs, trim)
	for _, revision := range trim {
		_, loc := found.lookUp(a.set.readers.current.Load(), revision)
		a.earlyBytes += loc.bytes()
		a.earlyTrimmed.Add(loc.bytes())
	}
	if a.earlyBytes > a.earlyLimit() {
		return a.set.loadIndexes()
	}
	return nil
}

// endEarlyAppends precedes an append after some without decoded indexes. Once these are decoded, it
// makes up for the wait at the start of the active segment, when compaction could not run.
func (a *appender) endEarlyAppends() {
	if a.set.indexesPending.Load() {
		return
	}
	a.earlyBytes = 0
	if a.set.active != nil {
		a.compaction.throttle()
	}
}

// earlyLimit returns how many bytes the program can append and trim before it decodes the indexes.
func (a *appender) earlyLimit() int64 {
	if a.endedPeriod >= maxPeriod {
		return 0
	}
	return a.set.rotateAt / max(earlyShare, 2*a.endedPeriod)
}

// planMerge sets a.toMerge and a.endedPeriod. a.mu is held.
func (a *appender) planMerge() {
	a.dir.mu.Lock()
	defer a.dir.mu.Unlock()
	a.set.mu.Lock()
	p := a.compaction.planner()
	sources := sourcesOf(p.sealed)
	a.set.mu.Unlock()

	sizes := lastExpandedSizes(a.env, sources, p.segmentSize)
	p.sealed = p.sealed[len(p.sealed)-len(sizes):]
	a.toMerge = p.chooseMerge(func(i int) int64 { return sizes[i] })
	if a.toMerge != nil {
		a.endedPeriod = periodBetween(firstSinceLastMerge(a.toMerge), a.dir.lastSegment+1)
	}
}

// firstSinceLastMerge returns the least number of the last segments whose numbers ascend. The output
// of a merge precedes a segment with a lower number, and its program has checked the earlier files.
func firstSinceLastMerge(segments []*segment) uint64 {
	i := len(segments) - 1
	for i > 0 && segments[i-1].Number < segments[i].Number {
		i--
	}
	return segments[i].Number
}

// periodBetween returns the length of the longest period, a power of two up to maxPeriod, that ends
// between two different file numbers.
func periodBetween(older, newer uint64) int64 {
	highestDifference := bits.Len64(older^newer) - 1
	return int64(min(uint64(1)<<highestDifference, maxPeriod))
}

// lastExpandedSizes returns upper bounds for the expanded sizes of the last sources, as many as fit
// into one segment.
//
// For compressed values only the index tells that size. A short run otherwise decodes no large index,
// so that is done only for small files, and only if the last program has left such a file.
func lastExpandedSizes(env *Env, sources []source, segmentSize int64) (sizes []int64) {
	isDear := func(s *source) bool { return s.seg.Compressed && env.wantsKeyTable(s.indexSize) }
	room := segmentSize
	for i := len(sources) - 1; i >= 0; i-- {
		s := &sources[i]
		if isDear(s) && (s.reader.Size > segmentSize/minMerge || !isDear(&sources[len(sources)-1])) {
			break
		}
		size, err := s.expandedSize()
		if err != nil || size > room { // a search or compaction reports the error
			break
		}
		room -= size
		sizes = append(sizes, size)
	}
	slices.Reverse(sizes)
	return sizes
}

// expandedSize returns the size that the file of a source would have without compression.
func (s *source) expandedSize() (int64, error) {
	if !s.seg.Compressed {
		return s.reader.Size, nil
	}
	var saved savings
	_, err := s.each(func(e *format.Entry) error {
		saved.add(e)
		return nil
	})
	return s.reader.Size + saved.total, err
}

// mergeAtClose merges small segments if the first append has found that due. After an error the next
// program retries. No append or compaction is running.
func (l *Log) mergeAtClose() {
	hasAppended := l.set.active != nil
	if l.appender.toMerge == nil || !hasAppended || !l.canReplaceManifest() {
		return
	}
	if l.env.Reserve.IsDepleted() { // a merge frees little, and the seals of all logs need the space
		return
	}
	inputs := l.compaction.remainingMerge(l.appender.toMerge)
	if inputs == nil {
		return
	}
	err := l.set.decodeOnly(inputs)
	if err == nil {
		err = l.compaction.rewrite(new(compactor), inputs)
	}
	l.compaction.countStep(err)
	if err != nil && l.fatalError() == nil {
		l.env.Logger.Warn("cannot merge small segments, will retry", "dir", l.path, "error", err)
	}
}

// remainingMerge returns the planned merge, unless compaction has run since. Then it chooses anew,
// because a short program has time for one step only, and each can leave garbage for the next.
func (c *compaction) remainingMerge(planned []*segment) []*segment {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	if c.steps == 0 && c.err == nil {
		return planned
	}
	p := c.planner()
	if c.err != nil || p.chooseToReclaim() != nil { // the next program must decode too
		return nil
	}
	return p.chooseSmallSegments()
}

func (d *directory) canReplaceManifest() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checkManifestWritable() == nil
}

// decodeOnly locates the records of some adjacent segments, and applies their own tombstones, unless
// all indexes are decoded.
func (s *segmentSet) decodeOnly(segments []*segment) error {
	if !s.indexesPending.Load() {
		return nil
	}
	s.dir.mu.Lock()
	defer s.dir.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	part := segmentList{sealed: segments}
	trimmed, err := part.decodeIndexes(s.dir.manifest, nil)
	part.markDead(trimmed...)
	return err
}
