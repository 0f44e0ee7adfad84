package wal

import (
	"context"
	"slices"

	"github.com/revkv/kv/store"
)

// A sweep is a compaction on request. It removes from the selected segments all records that were
// trimmed before it began, and converts their values to the setting of compression. The segments
// are chosen once, so it ends under continuous appends. The steps are those of background
// compaction. segmentSet.mu guards a sweep.
type sweep struct {
	selects  func(*segment) bool // whether a segment is rewritten; called with the lock
	planned  bool
	segments []*segment // left to rewrite, oldest first, so that later ones can drop their tombstones
	skipped  error      // why a segment cannot be rewritten, or nil
	failure  error      // of a step; ends the sweep
}

// tombstoneShare is the inverse of the share of tombstones for which a sweep rewrites a segment
// that has no dead records.
const tombstoneShare = 64

// Compact implements store.Compacter. It cannot seal the active segment during an append, which
// lasts until Publish. A caller with concurrent appends calls Seal between them, and then Sweep.
func (l *Log) Compact(ctx context.Context) error {
	if l.env.ReadOnly {
		return store.ErrReadOnly
	}
	sealErr := l.appender.maintenanceMu.Detach(ctx, func() error {
		if !l.appender.mu.TryLock() {
			return nil
		}
		defer l.appender.mu.Unlock()
		return l.appender.sealForSweep()
	})
	if err := l.Sweep(ctx); err != nil {
		return err
	}
	return sealErr
}

// Seal seals the active segment if it has trimmed records, tombstones or values to convert, so that
// Sweep can rewrite it. Only one goroutine at a time calls Append, Publish or Seal.
func (l *Log) Seal() error {
	l.Publish()
	l.appender.lock()
	defer l.appender.mu.Unlock()
	return l.appender.sealForSweep()
}

// Sweep rewrites the sealed segments that contain trimmed records or values to convert, and removes
// the old files unless a pin or a snapshot holds them. If a segment cannot be read, or its values do
// not fit on the disk without compression, Sweep rewrites the others and returns that error.
func (l *Log) Sweep(ctx context.Context) error {
	if err := l.set.loadIndexes(); err != nil {
		return err
	}
	if l.env.ReadOnly {
		return store.ErrReadOnly
	}
	if err := l.set.findFullyCompressed(ctx); err != nil {
		return err
	}
	sweepErr := l.compaction.sweep(ctx, l.compaction.isDirty)
	if err := l.readers.awaitReleases(ctx); err != nil {
		return err
	}
	if sweepErr != nil {
		return sweepErr
	}
	return l.cleanupMu.Detach(ctx, l.cleanUp)
}

// cleanUp completes a sweep. l.cleanupMu is held.
func (l *Log) cleanUp() error {
	if !l.work.enter() {
		return store.ErrClosed
	}
	defer l.work.leave()
	l.shrinkReserve()
	return l.usage.retryRemovals(l.env.FS)
}

// sweep registers a sweep of the selected segments, and waits until it is complete.
func (c *compaction) sweep(ctx context.Context, selects func(*segment) bool) error {
	stop := context.AfterFunc(ctx, func() {
		c.set.mu.Lock()
		defer c.set.mu.Unlock()
		c.changed.Broadcast()
	})
	defer stop()
	c.set.mu.Lock()
	defer c.set.mu.Unlock()

	s := &sweep{selects: selects}
	c.sweeps = append(c.sweeps, s)
	defer func() {
		c.sweeps = shrunk(slices.DeleteFunc(c.sweeps, func(other *sweep) bool { return other == s }))
	}()
	newest := c.set.newest
	if err := c.awaitSweep(ctx, s); err != nil {
		return err
	}
	// The run may continue with merges. If there are appends, it may never end, and their trims can
	// start one run after another.
	run := c.runs
	for c.running && c.runs == run && c.set.newest == newest && ctx.Err() == nil {
		c.changed.Wait()
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case s.failure != nil:
		return s.failure
	}
	return s.skipped
}

// awaitSweep keeps compaction running until a sweep has no segment left. c.set.mu is held.
func (c *compaction) awaitSweep(ctx context.Context, s *sweep) error {
	for !s.planned || len(s.segments) > 0 {
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case c.work.isClosed():
			return store.ErrClosed
		case s.failure != nil:
			return s.failure
		case c.set.dir.fatalError() != nil:
			return c.set.dir.fatalError()
		}
		if !c.running && c.urgentRatio == 0 { // an append that waits for space goes first
			if err := c.start(); err != nil {
				return err
			}
		}
		c.changed.Wait()
	}
	return nil
}

// markAndPlan marks the queued revisions as dead, and updates the sweeps that began before that.
// Only compaction calls it, between steps, so no copy of a dead record is in progress.
func (c *compaction) markAndPlan() {
	c.set.mu.Lock()
	sweeps := slices.Clone(c.sweeps)
	c.set.mu.Unlock()

	c.markQueued()

	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	for _, s := range sweeps {
		if !s.planned {
			c.plan(s)
		}
		s.advance()
		c.changed.Broadcast()
	}
}

// plan chooses the segments of a sweep. c.set.mu is held.
func (c *compaction) plan(s *sweep) {
	for _, seg := range c.set.sealed {
		if s.selects(seg) {
			seg.corrupt = nil // the cause of a failed read may be gone
			s.segments = append(s.segments, seg)
		}
	}
	s.planned = true
}

// isDirty reports whether [Log.Sweep] rewrites a segment. c.set.mu is held.
func (c *compaction) isDirty(seg *segment) bool {
	hasGarbage := seg.hasDeadRecords() || seg.tombstoneBytes > seg.size/tombstoneShare
	return hasGarbage || seg == c.set.frozen || seg.mayDifferFrom(c.set.form())
}

// advance drops the leading segments that were rewritten or cannot be read.
func (s *sweep) advance() {
	for ; len(s.segments) > 0; s.segments = s.segments[1:] {
		seg := s.segments[0]
		switch {
		case seg.obsolete.Load():
		case seg.corrupt != nil:
			s.skipped = seg.corrupt
		default:
			return
		}
	}
}

// chooseForSweep returns the segments for the next step of the oldest sweep, or nil. c.set.mu is
// held.
func (c *compaction) chooseForSweep() []*segment {
	for _, s := range c.sweeps {
		if len(s.segments) == 0 {
			continue
		}
		seg := s.segments[0]
		if c.env.Reserve.IsDepleted() { // the reserve has space for the copy of one segment
			return []*segment{seg}
		}
		return c.planner().withNeighbors(slices.Index(c.set.sealed, seg))
	}
	return nil
}

// shrinkReserve adapts the reserve to the size of the log, unless there were appends since it was
// sealed. The writer reports the size then.
func (l *Log) shrinkReserve() {
	defer l.env.Reserve.Shrink() // slow, so it runs after the unlock
	l.directory.mu.Lock()
	defer l.directory.mu.Unlock()
	l.set.mu.Lock()
	quiet := l.set.active == nil || l.set.active.isEmpty()
	l.set.mu.Unlock()
	if quiet && !l.deleted {
		l.set.accountSize()
	}
}
