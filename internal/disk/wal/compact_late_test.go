package wal

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
)

// These tests are about late trims: those that an append queues after the last marking of a run.

// newTestCompaction returns the compaction of a log with one sealed segment, and its n revisions.
func newTestCompaction(t *testing.T, n int) (*compaction, []uint64) {
	revisions := make([]uint64, n)
	for i := range revisions {
		revisions[i] = uint64(i + 1)
	}
	set := newTestSet(t)
	seg := sealedSegment(t, set.dir, revisions)
	set.dir.manifest.Segments = []format.Segment{seg.manifestEntry(seg.size)}
	set.sealed = []*segment{seg}
	set.rotateAt = set.env.SegmentSize
	set.readers.install(&set.segmentList)
	return newCompaction(set, func() error { return nil }), revisions
}

// queueTrims does what an append does for trims in the sealed segment. c.set.mu is held.
func queueTrims(c *compaction, revisions []uint64) {
	c.queued = append(c.queued, revisions...)
	c.queuedBytes += int64(len(revisions)) * int64(c.set.sealed[0].largestRecord)
	c.schedule()
}

// trimLate stands in for a run that has marked the queue, and for an append after that. The returned
// function ends the run.
func trimLate(t *testing.T, c *compaction, revisions []uint64) (endRun func()) {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	c.running = true
	queueTrims(c, revisions)
	return func() { require.Empty(t, c.beginStep(true), "nothing is marked as dead yet") }
}

func TestLateTrimsOfAnIdleLogAreCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = 10
		c, revisions := newTestCompaction(t, 10_000)
		endRun := trimLate(t, c, revisions[kept:])

		endRun()
		synctest.Wait()

		require.Equal(t, revisions[:kept], revisionsIn(c.set.sealed[0]))
	})
}

// The trims are too few to start a run by themselves.
func TestLateTrimsMakeSpaceOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = 10
		c, revisions := newTestCompaction(t, 100)
		endRun := trimLate(t, c, revisions[kept:])
		progress := make(chan bool)
		go func() { progress <- c.runUrgently(fullDiskRatio) }()
		synctest.Wait()

		endRun()

		require.True(t, <-progress)
		require.Equal(t, revisions[:kept], revisionsIn(c.set.sealed[0]))
	})
}

func TestPassEndsBesideEndlessLateTrims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newTestCompaction(t, 10)
		// A run calls the selector of a new pass between its marking and its end. This one stands
		// in for an append there, and comes back for the next marking.
		appendsLeft := 1_000_000
		var appendLate func(*segment) bool
		appendLate = func(*segment) bool {
			if appendsLeft > 0 {
				appendsLeft--
				// No record has revision 0, so these trims start a run, but no step.
				queueTrims(c, make([]uint64, markThreshold))
				c.passes = []*compactionPass{{selects: appendLate}}
			}
			return false
		}

		require.NoError(t, c.runPass(t.Context(), &compactionPass{selects: appendLate}))

		c.set.mu.Lock()
		defer c.set.mu.Unlock()
		require.Positive(t, appendsLeft)
		appendsLeft = 0
	})
}

// A run that late trims have started may find too little garbage for a check of its own.
func TestPassGetsAStepInARunThatItJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, revisions := newTestCompaction(t, 100)
		c.set.mu.Lock()
		c.running = true
		queueTrims(c, revisions[:10])
		c.passes = []*compactionPass{{selects: c.isDirty}}
		c.set.mu.Unlock()

		c.markAndPlan()

		require.Equal(t, c.set.sealed, c.beginStep(true))
	})
}
