package wal

import (
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// A log that finds keys on demand appends without decoding its indexes, as long as it changes
// little. Each such program leaves a small segment. The one that finds enough of these merges them
// in Close, and needs only their own indexes for that.
//
// But compaction sees garbage only in decoded indexes. So some of the merging programs decode them
// all: about once for each half segment that is changed, and at least once in maxPeriod files. The
// numbers of the files are the only counter that this needs. A program whose changes fill half a
// segment after n repetitions decodes if it has to merge a file whose number is a multiple of n,
// rounded up to a power of two. With segments of 32 MiB, one that changes 400 KiB has n = 41, and
// decodes for the files 64, 128, 192 and so on.
//
// Compaction prefers garbage to merges, so that file remains, and the next programs decode too,
// until the garbage is reclaimed.

const (
	// earlyShare is the ratio of the size of a segment to the bytes that can be appended and trimmed
	// before the indexes are decoded. The segments of such programs are small enough to be merged.
	earlyShare = 2 * minMerge
	// maxPeriod is the number of files after which even the smallest changes decode the indexes.
	// It also bounds the small segments of programs that exit without Close.
	maxPeriod = 128
)

// prepareAppend decodes the indexes, unless compaction can wait. a.mu is held.
func (a *appender) prepareAppend(recs []store.Record, trim []uint64) error {
	found := a.set.readers.found.Load()
	if found == nil || a.env.Reserve.IsDepleted() {
		return a.set.loadIndexes()
	}
	a.earlyBytes += maxFrameSize(recs, trim)
	for _, revision := range trim {
		_, loc := found.lookUp(a.set.readers.current.Load(), revision)
		a.earlyBytes += loc.bytes()
		a.earlyTrimmed.Add(loc.bytes())
	}
	if a.earlyBytes > earlyLimit(a.set.rotateAt, a.set.toMerge) {
		return a.set.loadIndexes()
	}
	return nil
}

// earlyLimit returns how many bytes a program can append and trim before it decodes the indexes.
func earlyLimit(segmentSize int64, toMerge []*segment) int64 {
	period := longestPeriod(toMerge)
	if period == maxPeriod {
		return 0
	}
	return min(segmentSize/earlyShare, segmentSize/2/period)
}

// longestPeriod returns the greatest power of two up to maxPeriod that divides the number of one of
// the segments. An odd number counts as its predecessor, which another kind of file may have taken.
func longestPeriod(segments []*segment) int64 {
	period := int64(1)
	for _, seg := range segments {
		even := seg.Number &^ 1
		for period < maxPeriod && even%uint64(2*period) == 0 {
			period *= 2
		}
	}
	return period
}

// sizeInMerge returns an upper bound for the expanded size of a source. If its values are compressed,
// only its index tells that, and a large one is not worth reading.
func (s *source) sizeInMerge(env *Env) int64 {
	if !s.seg.Compressed {
		return s.reader.Size
	}
	if env.wantsKeyTable(s.indexSize) {
		return unmergeable
	}
	var saved savings
	_, err := s.each(func(e *format.Entry) error {
		saved.add(e)
		return nil
	})
	if err != nil {
		return unmergeable
	}
	return s.reader.Size + saved.total
}

// mergeAtClose merges the small segments if the log has appended, and compaction has done nothing.
// After an error the next program retries. No append or compaction is running.
func (l *Log) mergeAtClose() {
	inputs := l.set.toMerge
	hasAppended := l.set.active != nil
	if inputs == nil || !hasAppended || l.compaction.hasWorked() || !l.canReplaceManifest() {
		return
	}
	if l.env.Reserve.IsDepleted() { // a merge frees little, and the seals of all logs need the space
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

// hasWorked reports whether a step has ended since the opening.
func (c *compaction) hasWorked() bool {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	return c.steps > 0 || c.err != nil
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
	part := segmentList{sealed: segments, skipsReplay: true}
	trimmed, err := part.decodeIndexes(s.dir.manifest, nil)
	part.markDead(trimmed...)
	return err
}
