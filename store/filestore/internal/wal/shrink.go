package wal

import (
	"github.com/revkv/kv/store/filestore/format"
)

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

// The methods below are called with l.appendMu held and no append pending, or by Close.

// releaseLargeAppend releases the buffers of the last append if it was very large.
func (l *Log) releaseLargeAppend() {
	records := max(cap(l.pending.locations), cap(l.pending.trimmed))
	if records > maxReusedRecords || l.frame.Len() > maxReusedBytes {
		l.releaseAppendBuffers()
	}
}

func (l *Log) releaseAppendBuffers() {
	l.frame = format.FrameWriter{}
	l.pending.locations = nil
	l.pending.trimmed = nil
}

// releaseIndex empties the index of the active segment, and releases its buffers.
func (l *Log) releaseIndex() {
	l.index = format.IndexWriter{}
	l.index.Reset()
	l.indexPeak = 0
}

// indexLen estimates the size of the index of the active segment in bytes.
func (l *Log) indexLen() int {
	const typicalEntry = 32
	if l.active == nil {
		return 0
	}
	return typicalEntry*len(l.active.locations) + l.index.TrimmedLen()
}

// shrinkIndex copies the index of the active segment to new buffers if an earlier segment has left
// much larger ones.
func (l *Log) shrinkIndex() {
	if l.indexLen() >= l.indexPeak/4 {
		return
	}
	index, _ := l.index.Index(l.dir, format.MaxEnd)
	var smaller format.IndexWriter
	smaller.Reset()
	trimmed, err := index.Each(func(e *format.Entry) error {
		smaller.Add(e)
		return nil
	})
	if err != nil {
		return // the old buffers still work
	}
	for _, revision := range trimmed {
		smaller.Trim(revision)
	}
	l.index = smaller
	l.indexPeak = 0
}

// releaseBuffers releases the memory that the active segment does not use yet.
func (l *Log) releaseBuffers() {
	l.releaseAppendBuffers()
	l.shrinkIndex()
	if seg := l.active; seg != nil {
		locations := shrunk(seg.locations) // needs no lock: only the writer changes them
		l.mu.Lock()
		defer l.mu.Unlock()
		seg.locations = locations
	}
}

// releaseWhileBusy is called once per idleInterval while there are appends. A log that rotates that
// often is about to use its spare capacity.
func (l *Log) releaseWhileBusy() {
	if l.rotatedRecently {
		l.rotatedRecently = false
		l.releaseAppendBuffers()
		return
	}
	l.releaseBuffers()
	if l.activeIsGarbage() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.rotateAt = l.active.end // the next append rotates
	}
}

// releaseWhenIdle gives back the memory and the disk space that an idle log does not need. It takes
// the locks itself, and does nothing during an append, which restarts the idle check.
func (l *Log) releaseWhenIdle() {
	l.maintenanceMu.Lock()
	defer l.maintenanceMu.Unlock()
	if !l.appendMu.TryLock() {
		return
	}
	defer l.appendMu.Unlock()
	l.releaseBuffers()
	if l.manifestMu.TryLock() {
		if l.next != nil {
			l.next.locations = nil
		}
		l.manifestMu.Unlock()
	}
	if !l.activeIsGarbage() {
		return
	}
	if err := l.sealEarly(); err != nil {
		l.env.Logger.Warn("cannot seal an idle segment", "dir", l.dir, "error", err)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.scheduleCompaction()
}

// activeIsGarbage reports whether the active segment is mostly dead, and keeps the log above
// Env.GarbageRatio. Compaction cannot change that until the segment is sealed.
//
// Sealing costs several fsyncs. A few large records take little memory, so they count only if they
// would have filled the segment of a small log.
func (l *Log) activeIsGarbage() bool {
	seg := l.active
	if seg == nil || seg.poisoned.Load() || l.checkWritable() != nil {
		return false
	}
	minGarbage := int64(minEarlyGarbage)
	if l.index.TrimmedLen() < minEarlyTombstones {
		minGarbage = max(minGarbage, l.env.SegmentSize/segmentSizeRange)
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return seg.deadBytes() >= max(minGarbage, seg.liveBytes) && l.excessGarbage() > 0
}
