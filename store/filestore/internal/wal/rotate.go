package wal

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/internal/bucketdir"
	"github.com/revkv/kv/store/filestore/internal/fsutil"
	"github.com/revkv/kv/store/filestore/internal/reserve"
	"github.com/revkv/kv/store/filestore/vfs"
)

const (
	// segmentsPerLog is the number of segments that a log of medium size aims at. It bounds both
	// the number of files and the share of the active segment, which compaction cannot touch.
	segmentsPerLog = 16
	// segmentSizeRange is the ratio of Env.SegmentSize to the segment size of a small log.
	segmentSizeRange = 8
	// firstAccountAt is the size at which a growing active segment is first reported to the reserve.
	firstAccountAt = 2 * reserve.MinSize
)

// segmentSize returns the size at which a segment of this log is sealed. l.mu is held.
func (l *Log) segmentSize() int64 {
	var total int64
	for _, seg := range l.segments {
		total += seg.size
	}
	size := max(total/segmentsPerLog, l.env.SegmentSize/segmentSizeRange)
	size = min(size, l.env.SegmentSize)
	if l.env.Reserve != nil {
		size = min(size, l.env.Reserve.MaxSegment())
	}
	return size
}

// rotateIfNeeded makes sure that there is an active segment for an append of size bytes. If a
// rotation fails, the active segment grows beyond its limit and a later append retries. An error
// therefore means that there is no segment to append to.
//
// An extended append needs an extended segment. Its successors are extended too, until the log is
// closed.
func (l *Log) rotateIfNeeded(size int64, extended bool) error {
	if l.active != nil && l.active.poisoned.Load() {
		l.freezeIfPoisoned()
	}
	seg := l.active
	if seg == nil {
		return l.startSegment(extended)
	}
	formatFits := seg.Extended || !extended
	if formatFits && (seg.isEmpty() || seg.end+size <= l.rotateAt) {
		return nil
	}
	if err := seg.checkInPlace(); err != nil {
		return l.stopIfFatal(err)
	}
	l.throttle()
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	err := l.rotate(extended || seg.Extended)
	if err == nil {
		return nil
	}
	canGrow := formatFits && !seg.poisoned.Load() && seg.end+size <= format.MaxEnd
	if !canGrow || l.fatalError() != nil {
		return err
	}
	l.env.Logger.Warn("cannot create a segment, will retry", "dir", l.dir, "error", err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rotateAt = seg.end + size + l.rotateAt/checksPerSegment
	return nil
}

// startSegment gives a log without an active segment a new one. It may use the reserve, because
// otherwise nothing could be deleted on a full disk.
func (l *Log) startSegment(extended bool) error {
	if err := l.awaitFrozenCopy(); err != nil {
		return err
	}
	l.throttle()
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	return l.env.Reserve.Use(func() error { return l.rotate(extended) })
}

// rotate seals the active segment, if any, and activates the next one. l.manifestMu is held.
func (l *Log) rotate(extended bool) error {
	next := l.next
	if next == nil {
		var err error
		next, err = l.createDurableSegment()
		if err != nil {
			return l.stopIfFatal(err)
		}
	}
	l.next = nil
	l.nextPrepared.Store(false)
	if extended {
		err := next.markExtended()
		if err == nil {
			err = next.file.Sync()
		}
		if err != nil {
			next.remove()
			return l.stopIfFatal(err)
		}
	}
	if err := l.sealActive(next); err != nil {
		l.discard(next)
		return err
	}
	return nil
}

// sealActive seals the active segment, if any, and makes next active, which can be nil. It removes
// an active segment that nothing needs instead of sealing it. After an error the log is unchanged,
// unless the error is fatal. l.manifestMu is held, and all appends are published.
func (l *Log) sealActive(next *segment) error {
	if err := l.checkManifestWritable(); err != nil {
		return err
	}
	if next != nil && l.frozen != nil { // the manifest still lists the frozen segment as active
		return errRecoveryPending
	}
	seg := l.active
	keep := seg != nil && (seg.liveRecords > 0 || l.trimsSealed)

	m := *l.manifest
	m.Newest = l.newest
	m.Segments = append([]format.Segment(nil), m.Segments[:len(l.segments)]...) // drop the active one
	var writeIndex func() error
	var sealedSize int64
	if keep {
		index := l.index.Finish(seg.Salt, seg.end, seg.unsynced())
		sealedSize = seg.end + int64(len(index))
		m.Segments = append(m.Segments, seg.manifestEntry(sealedSize))
		writeIndex = func() error { return seg.writeIndex(index) }
	}
	if next != nil {
		m.Segments = append(m.Segments, format.Segment{Number: next.Number, Salt: next.Salt, Extended: next.Extended})
		next.startAfter(l.newest)
	}
	if err := l.writeManifest(&m, writeIndex); err != nil {
		// Remove the index, so that appends can continue. After a fatal error the new manifest may
		// be in place, and a poisoned segment is never written again.
		if keep && !fsutil.IsFatal(err) && !seg.poisoned.Load() {
			err = errors.Join(err, seg.truncate())
		}
		return l.stopIfFatal(err)
	}
	l.manifest = &m
	l.indexPeak = max(l.indexPeak, l.indexLen())
	var dropped []*segment
	if seg != nil && !keep {
		seg.obsolete.Store(true)
		seg.closeDescriptor() // a pin may keep the file for long
		dropped = []*segment{seg}
	}

	l.mu.Lock()
	if keep {
		seg.markSealed(sealedSize, l.index.TrimmedLen())
		l.segments = append(slices.Clip(l.segments), seg)
	}
	l.active = next
	unpinned := l.pins.retire(dropped...)
	l.rotateAt = l.segmentSize()
	l.compaction.requestCheck()
	l.mu.Unlock()

	l.publishManifest()
	l.index.Reset()
	l.trimsSealed = false
	l.rotatedRecently = true
	if keep {
		fsutil.Detach(seg.file)
	}
	releaseAll(unpinned)
	return nil
}

// sealEarly seals the active segment before it is full, so that compaction can rewrite it.
// l.appendMu is held, and all appends are published.
func (l *Log) sealEarly() error {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	if err := l.checkOwned(); err != nil {
		return err
	}
	extended := l.active.Extended
	if err := l.env.Reserve.Use(func() error { return l.rotate(extended) }); err != nil {
		return err
	}
	l.active.closeDescriptor() // the log may be idle
	l.releaseBuffers()
	l.accountAt = firstAccountAt
	return nil
}

// discard removes a segment that was not added to the log. After a fatal error it leaves the file,
// because a manifest may list it.
func (l *Log) discard(seg *segment) {
	seg.obsolete.Store(l.fatalError() == nil)
	seg.unrefQuietly()
}

// schedulePrepare starts prepare when the active segment is half full, and whenever its size has
// doubled.
func (l *Log) schedulePrepare() {
	size := l.active.end
	halfFull := size > l.rotateAt/2
	if size >= l.accountAt {
		l.accountAt = 2 * size
	} else if !halfFull || l.nextPrepared.Load() {
		return
	}
	if l.beginWork() {
		l.nextPrepared.Store(halfFull)
		go l.prepare()
	}
}

// prepare grows the reserve and creates the next segment in the background, so that appends need
// not wait for either.
func (l *Log) prepare() {
	defer l.work.Done()
	defer l.env.Reserve.Refill() // slow, so it runs after the unlock
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	if l.fatalError() != nil || l.deleted || l.active == nil {
		return
	}
	l.accountSize(l.listedSize())
	if !l.nextPrepared.Load() || l.next != nil {
		return
	}
	next, err := l.createDurableSegment()
	if err != nil {
		return // rotate retries, and reports the error
	}
	l.mu.RLock()
	expected := int64(len(l.active.locations)) * l.rotateAt / l.active.end
	l.mu.RUnlock()
	next.locations = make([]location, 0, expected+expected/8)
	l.next = next
}

// dropNext removes the prepared segment. l.manifestMu is held.
func (l *Log) dropNext() {
	if l.next != nil {
		l.next.remove()
		l.next = nil
	}
	l.nextPrepared.Store(false)
}

// createSegment creates a segment that no manifest lists yet. l.manifestMu is held.
func (l *Log) createSegment() (*segment, error) {
	if l.lastSegment == math.MaxInt64 {
		return nil, errors.New("filestore: create segment: segment numbers are exhausted")
	}
	l.lastSegment++
	header := format.Header{
		Number: l.lastSegment,
		Salt:   rand.Uint32(),
		Bucket: l.manifest.Bucket,
		Config: l.manifest.Config,
	}
	name := bucketdir.SegmentPath(l.dir, header.Number)
	file, err := fsutil.CreateNew(l.env.FS, name) // an unlisted file may have this name
	if err != nil {
		return nil, err
	}
	encoded := header.Encode()
	end := int64(len(encoded))
	seg := &segment{Header: header, fsys: l.env.FS, name: name, file: file, start: end, end: end, size: end}
	seg.usage = l.usage
	seg.ref()
	if err := seg.writeAt(encoded, 0); err != nil {
		seg.remove()
		return nil, err
	}
	// If each append is synced, writing through the mapping is slower than a system call, because
	// each sync write-protects the pages again.
	mapped := fsutil.Map(file, 2*l.env.SegmentSize, !l.syncsEachAppend())
	switch {
	case l.syncsEachAppend():
		seg.allocationStep = allocationStepSynced
	case mapped:
		seg.allocationStep = allocationStepMapped
	}
	return seg, nil
}

// createDurableSegment creates a segment that a manifest can list. l.manifestMu is held.
func (l *Log) createDurableSegment() (*segment, error) {
	seg, err := l.createSegment()
	if err != nil {
		return nil, err
	}
	fileErr := seg.file.Sync()
	dirErr := vfs.SyncDir(l.env.FS, l.dir)
	if err := errors.Join(fileErr, dirErr); err != nil {
		seg.remove() // it is empty, so the failed sync loses nothing
		return nil, err
	}
	seg.synced.Store(seg.end)
	return seg, nil
}
