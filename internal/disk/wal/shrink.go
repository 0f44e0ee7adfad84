package wal

// The writer reuses its buffers, and sizes them for the largest append and the fullest segment so
// far. It gives them back:
//
//	buffers                           when
//	of a very large append            at once
//	of other appends                  after each idleInterval
//	spare capacity for the segment    after an idleInterval without a rotation
//	locations of many dead records    likewise, by sealing the active segment early

const (
	// An append is very large if it exceeds one of these.
	maxReusedRecords = 1 << 14
	maxReusedBytes   = 1 << 20
	// minEarlyGarbage is the least size of the dead records for which a segment is sealed early.
	minEarlyGarbage = 1 << 20
	// minEarlyTombstones is the size of the tombstones of many records: several thousand.
	minEarlyTombstones = 16 << 10
)

// shrunk returns s, or a copy if s uses less than a quarter of its capacity.
func shrunk[T any](s []T) []T {
	if len(s) >= (cap(s)+3)/4 {
		return s
	}
	return append([]T(nil), s...)
}

// The methods below are called with a.mu held and no append pending, or by Close.

// releaseBuffers releases the memory that the active segment does not use yet.
func (a *appender) releaseBuffers() {
	a.writer.releaseAppendBuffers()
	a.writer.shrinkIndex(a.set.active)
	if seg := a.set.active; seg != nil {
		locations := shrunk(seg.locations) // needs no lock: only the writer changes them
		a.set.mu.Lock()
		defer a.set.mu.Unlock()
		seg.locations = locations
		seg.share()
	}
}

// releaseWhileBusy is called once per idleInterval while there are appends. A log that rotates that
// often is about to use its spare capacity.
func (a *appender) releaseWhileBusy() {
	if a.rotatedRecently {
		a.rotatedRecently = false
		a.writer.releaseAppendBuffers()
		return
	}
	a.releaseBuffers()
	if a.activeIsGarbage() {
		a.set.mu.Lock()
		defer a.set.mu.Unlock()
		a.set.rotateAt = a.set.active.expandedEnd() // the next append rotates
	}
}

// releaseWhenIdle gives back the memory and the disk space that an idle log does not need. It takes
// the locks itself, and does nothing during an append, which restarts the idle check.
func (a *appender) releaseWhenIdle() {
	a.maintenanceMu.Lock()
	defer a.maintenanceMu.Unlock()
	if !a.mu.TryLock() {
		return
	}
	defer a.mu.Unlock()
	a.releaseBuffers()
	if a.dir.mu.TryLock() {
		if a.dir.next != nil {
			a.dir.next.locations = nil
		}
		a.dir.mu.Unlock()
	}
	if !a.activeIsGarbage() {
		return
	}
	if err := a.sealEarly(); err != nil {
		a.env.Logger.Warn("cannot seal an idle segment", "dir", a.dir.path, "error", err)
		return
	}
	a.set.mu.Lock()
	defer a.set.mu.Unlock()
	a.compaction.schedule()
}

// activeIsGarbage reports whether the active segment is mostly dead, and keeps the log above
// Env.GarbageRatio. Compaction cannot change that until the segment is sealed.
//
// Sealing costs several fsyncs. A few large records take little memory, so they count only if they
// would have filled the segment of a small log.
func (a *appender) activeIsGarbage() bool {
	seg := a.set.active
	if seg == nil || seg.poisoned.Load() || a.dir.checkWritable() != nil {
		return false
	}
	minGarbage := int64(minEarlyGarbage)
	if a.writer.index.TrimmedLen() < minEarlyTombstones {
		minGarbage = max(minGarbage, a.env.SegmentSize/segmentSizeRange)
	}
	a.set.mu.Lock()
	defer a.set.mu.Unlock()
	return seg.deadBytes() >= max(minGarbage, seg.liveBytes) && a.compaction.planner().excessGarbage() > 0
}
