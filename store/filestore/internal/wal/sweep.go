package wal

import (
	"context"
	"slices"

	"github.com/revkv/kv/store"
)

// A sweep is an explicit compaction. It removes all records that were trimmed before it began,
// however few they are. Its segments are chosen once, so it ends under continuous appends. The
// steps are those of background compaction. Log.mu guards a sweep.
type sweep struct {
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
	sealErr := l.maintenanceMu.Detach(ctx, func() error {
		if !l.appendMu.TryLock() {
			return nil
		}
		defer l.appendMu.Unlock()
		return l.sealForSweep()
	})
	if err := l.Sweep(ctx); err != nil {
		return err
	}
	return sealErr
}

// Seal seals the active segment if it has trimmed records or tombstones, so that Sweep can rewrite
// it. Only one goroutine at a time calls Append, Publish or Seal.
func (l *Log) Seal() error {
	l.Publish()
	l.lockAppender()
	defer l.appendMu.Unlock()
	return l.sealForSweep()
}

// sealForSweep implements Seal. l.appendMu is held.
func (l *Log) sealForSweep() error {
	if !l.beginWork() {
		return store.ErrClosed
	}
	defer l.work.Done()
	if err := l.checkWritable(); err != nil {
		return err
	}
	l.freezeIfPoisoned()
	l.releaseBuffers()
	if l.active == nil || !l.active.hasDeadRecords() && !l.trimsSealed {
		return nil
	}
	return l.sealEarly()
}

// Sweep rewrites the sealed segments that contain trimmed records, and removes the old files unless
// a pin or a snapshot holds them. If a segment cannot be read, Sweep rewrites the others and
// returns the error of the read.
func (l *Log) Sweep(ctx context.Context) error {
	if err := l.loadIndexes(); err != nil {
		return err
	}
	if l.env.ReadOnly {
		return store.ErrReadOnly
	}
	if err := l.sweep(ctx); err != nil {
		return err
	}
	return l.cleanupMu.Detach(ctx, l.cleanUp)
}

// cleanUp completes a sweep. l.cleanupMu is held.
func (l *Log) cleanUp() error {
	if !l.beginWork() {
		return store.ErrClosed
	}
	defer l.work.Done()
	l.shrinkReserve()
	return l.usage.retryRemovals(l.env.FS)
}

// sweep registers a sweep, and waits until it is complete and its old files are released.
func (l *Log) sweep(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.compaction.changed.Broadcast()
	})
	defer stop()
	l.mu.Lock()
	defer l.mu.Unlock()

	c := &l.compaction
	s := new(sweep)
	c.sweeps = append(c.sweeps, s)
	defer func() {
		c.sweeps = shrunk(slices.DeleteFunc(c.sweeps, func(other *sweep) bool { return other == s }))
	}()
	newest := l.newest
	if err := l.awaitSweep(ctx, s); err != nil {
		return err
	}
	// The run may continue with merges. If there are appends, it may never end.
	for c.running && l.newest == newest && ctx.Err() == nil {
		c.changed.Wait()
	}
	started := l.releases.started
	for l.releases.finished < started && ctx.Err() == nil {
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

// awaitSweep keeps compaction running until a sweep has no segment left. l.mu is held.
func (l *Log) awaitSweep(ctx context.Context, s *sweep) error {
	c := &l.compaction
	for !s.planned || len(s.segments) > 0 {
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case l.closed.Load():
			return store.ErrClosed
		case s.failure != nil:
			return s.failure
		case l.fatalError() != nil:
			return l.fatalError()
		}
		if !c.running && c.urgentRatio == 0 { // an append that waits for space goes first
			l.startCompaction()
		}
		c.changed.Wait()
	}
	return nil
}

// markAndPlan marks the queued revisions as dead, and updates the sweeps that began before that.
// Only compaction calls it, between steps, so no copy of a dead record is in progress.
func (l *Log) markAndPlan() {
	l.mu.RLock()
	sweeps := slices.Clone(l.compaction.sweeps)
	l.mu.RUnlock()

	l.markQueued()

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range sweeps {
		if !s.planned {
			l.plan(s)
		}
		s.advance()
		l.compaction.changed.Broadcast()
	}
}

// plan chooses the segments of a sweep. l.mu is held.
func (l *Log) plan(s *sweep) {
	for _, seg := range l.segments {
		if seg.hasDeadRecords() || seg.tombstoneBytes > seg.size/tombstoneShare || seg == l.frozen {
			seg.corrupt = nil // the cause of a failed read may be gone
			s.segments = append(s.segments, seg)
		}
	}
	s.planned = true
}

// advance drops the leading segments that were rewritten or cannot be read.
func (s *sweep) advance() {
	for ; len(s.segments) > 0; s.segments = s.segments[1:] {
		seg := s.segments[0]
		switch {
		case seg.retired:
		case seg.corrupt != nil:
			s.skipped = seg.corrupt
		default:
			return
		}
	}
}

// chooseForSweep returns the segments for the next step of the oldest sweep, or nil. l.mu is held.
func (l *Log) chooseForSweep() []*segment {
	for _, s := range l.compaction.sweeps {
		if len(s.segments) == 0 {
			continue
		}
		seg := s.segments[0]
		if l.env.Reserve.IsDepleted() { // the reserve has space for the copy of one segment
			return []*segment{seg}
		}
		return l.withNeighbors(slices.Index(l.segments, seg))
	}
	return nil
}

// shrinkReserve adapts the reserve to the size of the log, unless there were appends since it was
// sealed. The writer reports the size then.
func (l *Log) shrinkReserve() {
	defer l.env.Reserve.Shrink() // slow, so it runs after the unlock
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	l.mu.RLock()
	quiet := l.active == nil || l.active.isEmpty()
	l.mu.RUnlock()
	if quiet && !l.deleted {
		l.accountSize(l.listedSize())
	}
}
