package filestore

import (
	"runtime"
	"slices"
)

// Compaction needs to know which records are dead. Marking the location of a trimmed record costs a
// cache miss, which is more than the rest of the work for it. So an append only lists the revisions
// that it trims in sealed segments. Compaction marks them later, many at a time.
// BenchmarkFilePut measures the difference.

const (
	// markAfter is the number of trimmed revisions at which marking starts.
	markAfter = 512
	// markAtOnce is how many records are marked per lock of log.mu.
	markAtOnce = 128
)

// trim trims a revision. l.mu is held.
func (l *log) trim(revision uint64) {
	if revision < l.active.first {
		seg := holder(l.segments, revision)
		if seg == nil {
			return
		}
		l.trimsPast = true
		l.compaction.trimmed = append(l.compaction.trimmed, revision)
		l.compaction.trimmedMax += int64(seg.largest)
	} else if !l.kill(revision) {
		return
	}
	l.index.Trim(revision)
}

// kill marks revisions as dead, and reports whether any was live. l.mu is held.
func (l *log) kill(revisions ...uint64) bool {
	freed := int64(0)
	for _, revision := range revisions {
		if seg, at, ok := l.find(revision); ok {
			freed += seg.kill(at)
		}
	}
	l.compaction.freed += freed
	return freed > 0
}

// mark marks all trimmed revisions as dead. Only compaction calls it.
func (l *log) mark() {
	l.mu.Lock()
	trimmed, segments := l.compaction.trimmed, l.segments
	l.compaction.trimmed, l.compaction.trimmedMax = nil, 0
	l.mu.Unlock()
	type place struct {
		seg *segment
		at  int
	}
	places := make([]place, 0, markAtOnce)
	for some := range slices.Chunk(trimmed, markAtOnce) {
		places = places[:0]
		for _, revision := range some { // without a lock: locations of sealed segments do not move
			if seg := holder(segments, revision); seg != nil {
				if at, ok := seg.find(revision); ok {
					places = append(places, place{seg, at})
				}
			}
		}
		l.mu.Lock()
		for _, p := range places {
			l.compaction.freed += p.seg.kill(p.at)
		}
		l.mu.Unlock()
		runtime.Gosched() // let waiting appends run on this processor
	}
}
