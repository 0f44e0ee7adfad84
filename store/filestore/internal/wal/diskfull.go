package wal

import "time"

// A full disk can fail a write, or only the sync after it:
//
//	fails      consequence                  remedy
//	a write    the append is rolled back    makeSpace borrows from the reserve, and compacts
//	a sync     the segment is poisoned      it is frozen and copied, as after a crash

// On a full disk, compaction rewrites segments with more than these shares of garbage.
const (
	fullDiskRatio        = 1.0 / 8
	fullDiskRatioMarkers = 1.0 / 64 // for an append without values, which frees space itself
)

// makeSpace frees space for an append that did not fit, and reports whether to retry it.
//
// An append with values gets only the space that compaction frees, and must also leave enough to
// refill the reserve. An append without values expires, deletes or trims records, so it may borrow
// from the reserve.
func (l *Log) makeSpace(hasValues bool) bool {
	reserve := l.env.Reserve
	if reserve == nil || l.hasFrozen() { // the attempt to copy it has used the reserve already
		return false
	}
	if hasValues {
		return l.compactForSpace(fullDiskRatio)
	}
	if reserve.Lend() {
		return true
	}
	if l.compactForSpace(fullDiskRatioMarkers) {
		return true
	}
	return reserve.LendLast()
}

// compactForSpace rewrites the segments whose share of garbage exceeds ratio, and reports whether
// it has made progress.
func (l *Log) compactForSpace(ratio float64) bool {
	rotated := l.rotateIfGarbage()
	c := &l.compaction
	l.mu.Lock()
	c.urgentRatio = ratio
	stepsBefore := c.steps
	l.mu.Unlock()

	_ = l.compactWhile(func() bool { return true }) // the error of the append is more useful

	l.mu.Lock()
	defer l.mu.Unlock()
	c.urgentRatio = 0
	c.changed.Broadcast() // sweeps continue
	return rotated || c.steps > stepsBefore
}

// rotateIfGarbage seals the active segment if it has enough garbage, because compaction rewrites
// only sealed segments. It reports whether it has.
func (l *Log) rotateIfGarbage() bool {
	seg := l.active
	if seg == nil || seg.poisoned.Load() || float64(seg.deadBytes()) <= fullDiskRatio*float64(seg.end) {
		return false
	}
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	err := l.env.Reserve.Use(func() error { return l.rotate(seg.Extended) })
	return err == nil
}

// isStalled reports whether another copy would fail for lack of space: the disk is still full, and
// there is hardly more garbage than when the last step failed. l.mu is held.
func (l *Log) isStalled() bool {
	c := &l.compaction
	if c.stalledAt == 0 || !l.env.Reserve.IsDepleted() {
		return false
	}
	newGarbage := l.excessGarbage() - c.stalledAt
	return newGarbage <= l.segmentSize()/checksPerSegment && time.Now().Before(c.retryAt)
}

// freezeIfPoisoned freezes the active segment if it is poisoned. No append is running.
func (l *Log) freezeIfPoisoned() {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	if l.active != nil && l.active.poisoned.Load() && l.checkManifestWritable() == nil {
		l.freeze()
	}
}

// tryFreezeIfPoisoned calls freezeIfPoisoned unless an append is running or the log is closed, and
// reports whether it has.
func (l *Log) tryFreezeIfPoisoned() bool {
	if !l.beginWork() {
		return false
	}
	defer l.work.Done()
	l.maintenanceMu.Lock()
	defer l.maintenanceMu.Unlock()
	if !l.appendMu.TryLock() {
		return false
	}
	defer l.appendMu.Unlock()
	l.freezeIfPoisoned()
	return true
}

// accountSize reports the size of the log to the reserve. l.manifestMu is held.
func (l *Log) accountSize(size int64) {
	if l.env.Reserve == nil {
		return
	}
	l.env.Reserve.Account(size-l.accounted, l.largestSegment())
	l.accounted = size
}

// largestSegment returns an upper bound for the size of a segment until the next accountSize.
func (l *Log) largestSegment() int64 {
	withIndex := func(frames int64) int64 { return frames + frames/4 }
	l.mu.RLock()
	defer l.mu.RUnlock()
	var largest int64
	if seg := l.active; seg != nil {
		largest = withIndex(max(seg.end, min(2*seg.end, l.rotateAt)))
	}
	for _, seg := range l.segments {
		largest = max(largest, seg.size)
	}
	return min(largest, withIndex(l.env.SegmentSize)) // a larger segment holds a single append
}
