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
	// markBatch is the number of records that are marked while the lock is held once.
	markBatch = 128
)

// trim applies the tombstone of a revision in a published append, and reports whether the index of
// the active segment needs it. c.set.mu is held.
func (c *compaction) trim(revision uint64) (needed bool) {
	if revision >= c.set.active.first {
		freed := c.set.markDead(revision)
		c.freed += freed
		return freed > 0
	}
	seg := segmentOf(c.set.sealed, revision)
	if seg == nil {
		return false
	}
	c.queued = append(c.queued, revision)
	c.queuedBytes += int64(seg.largestRecord)
	return true
}

// markQueued marks the queued revisions as dead. Only compaction calls it.
func (c *compaction) markQueued() {
	c.set.mu.Lock()
	queued := c.queued
	segments := c.set.sealed
	c.queued = nil
	c.queuedBytes = 0
	c.set.mu.Unlock()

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
		c.set.mu.Lock()
		for _, r := range records {
			c.freed += r.seg.markDead(r.i)
		}
		c.set.mu.Unlock()
		runtime.Gosched() // let waiting appends run on this processor
	}
}
