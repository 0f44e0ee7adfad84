package wal

import (
	"runtime"
	"slices"
)

// Compaction needs to know which records are dead. Marking the location of a trimmed record costs a
// cache miss, which is more than all other work on the tombstone. So an append only queues the
// revisions that it trims in sealed segments, and compaction marks them in batches.
// BenchmarkFilePut measures the difference.

const (
	// markThreshold is the number of queued revisions at which marking starts.
	markThreshold = 512
	// markBatch is the number of records that are marked while Log.mu is held once.
	markBatch = 128
)

// trim applies the tombstone of a revision, and adds it to the index of the active segment. l.mu is
// held.
func (l *Log) trim(revision uint64) {
	if revision >= l.active.first {
		if freed := l.markDead(revision); freed > 0 {
			l.index.Trim(revision)
		}
		return
	}
	seg := segmentOf(l.segments, revision)
	if seg == nil {
		return
	}
	l.trimsSealed = true
	l.compaction.queued = append(l.compaction.queued, revision)
	l.compaction.queuedBytes += int64(seg.largestRecord)
	l.index.Trim(revision)
}

// markDead marks revisions as dead, and returns the size of those that were live. l.mu is held.
func (l *Log) markDead(revisions ...uint64) (freed int64) {
	for _, revision := range revisions {
		if seg, i, ok := l.find(revision); ok {
			freed += seg.markDead(i)
		}
	}
	l.compaction.freed += freed
	return freed
}

// markQueued marks the queued revisions as dead. Only compaction calls it.
func (l *Log) markQueued() {
	l.mu.Lock()
	queued := l.compaction.queued
	segments := l.segments
	l.compaction.queued = nil
	l.compaction.queuedBytes = 0
	l.mu.Unlock()

	type record struct {
		seg *segment
		i   int
	}
	records := make([]record, 0, markBatch)
	for batch := range slices.Chunk(queued, markBatch) {
		records = records[:0]
		for _, revision := range batch { // needs no lock: locations of sealed segments do not move
			seg := segmentOf(segments, revision)
			if seg == nil {
				continue
			}
			if i, ok := seg.find(revision); ok {
				records = append(records, record{seg, i})
			}
		}
		l.mu.Lock()
		for _, r := range records {
			l.compaction.freed += r.seg.markDead(r.i)
		}
		l.mu.Unlock()
		runtime.Gosched() // let waiting appends run on this processor
	}
}
