package filestore

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// rotate replaces the active segment if an append of size bytes does not fit. If that fails, the
// active segment grows beyond its limit, and a later append retries. So an error means that there
// is no segment to append to. Nothing was written then.
//
// An extended append needs an extended segment. Later segments are extended too, until the next opening.
func (l *log) rotate(size int64, extended bool) error {
	if l.active != nil && l.active.lossy.Load() {
		l.abandon()
	}
	seg := l.active
	fits := seg != nil && (seg.Extended || !extended)
	if fits && (seg.isEmpty() || seg.end+size <= l.limit) {
		return nil
	}
	if seg == nil {
		if err := l.renewLate(); err != nil {
			return err
		}
	} else if err := seg.check(); err != nil {
		return l.fail(err)
	}
	l.throttle()
	l.changing.Lock()
	defer l.changing.Unlock()
	activate := func() error { return l.activateNext(extended || seg != nil && seg.Extended) }
	if seg == nil { // otherwise nothing can be deleted on a full disk
		return l.reserve.use(activate)
	}
	err := activate()
	if err != nil && fits && !seg.lossy.Load() && seg.end+size <= format.MaxEnd && l.err.Load() == nil {
		l.opts.Log.Warn("cannot create a segment, will retry", l.about(), "error", err)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.limit = seg.end + size + l.limit/looks
		return nil
	}
	return err
}

// activateNext makes the next segment active. l.changing is held.
func (l *log) activateNext(extended bool) (err error) {
	next := l.next
	if next == nil {
		if next, err = l.createDurable(); err != nil {
			return l.fail(err)
		}
	}
	l.next = nil
	l.preparing.Store(false)
	if extended {
		if err := errors.Join(next.extend(), next.file.Sync()); err != nil {
			next.remove()
			return l.fail(err)
		}
	}
	if err = l.seal(next); err != nil {
		l.discard(next)
	}
	return err
}

// discard removes a segment that was not added to the log. It leaves the file if the log has failed: a manifest may list it.
func (l *log) discard(seg *segment) {
	seg.removed.Store(l.err.Load() == nil)
	_ = seg.release() // nothing depends on it
}

// prepareLater creates the next segment in the background when the active one is half full, to save
// appends the wait.
func (l *log) prepareLater() {
	if l.active.end >= l.countAt {
		l.countAt = 2 * l.active.end
	} else if l.active.end <= l.limit/2 || l.preparing.Load() {
		return
	}
	if l.begin() {
		l.preparing.Store(l.active.end > l.limit/2)
		go l.prepare()
	}
}

func (l *log) prepare() {
	defer l.work.Done()
	defer l.reserve.fill() // without a lock, because it takes time
	l.changing.Lock()
	defer l.changing.Unlock()
	if l.err.Load() != nil || l.deleted || l.active == nil { // abandoned
		return
	}
	l.grown(l.Size())
	if !l.preparing.Load() || l.next != nil {
		return
	}
	next, err := l.createDurable()
	if err != nil {
		return // rotate retries, and reports the error
	}
	l.mu.RLock()
	n := int64(len(l.active.locations)) * l.limit / l.active.end // as many as fit if the records are like those so far
	next.locations = make([]location, 0, n*9/8)
	l.mu.RUnlock()
	l.next = next
}

// dropNext removes the next segment. l.changing is held.
func (l *log) dropNext() {
	if l.next != nil {
		l.next.remove()
		l.next = nil
	}
	l.preparing.Store(false)
}

// segmentSize returns the size at which a segment of this bucket is sealed: a sixteenth of the
// bucket, within limits. This bounds the number of segments, and the share of the active one. l.mu
// is held.
func (l *log) segmentSize() int64 {
	total := int64(0)
	for _, seg := range l.segments {
		total += seg.size
	}
	size := min(max(total/16, l.opts.SegmentSize/8), l.opts.SegmentSize)
	if l.reserve != nil {
		size = min(size, l.reserve.segment.Load())
	}
	return size
}

// create creates a segment that no manifest lists. l.changing is held.
func (l *log) create() (*segment, error) {
	if l.number == math.MaxInt64 {
		return nil, errors.New("filestore: a segment has the greatest number")
	}
	l.number++
	h := format.Header{Number: l.number, Salt: rand.Uint32(), Bucket: l.manifest.Bucket, Config: l.manifest.Config}
	name := segmentPath(l.dir, h.Number)
	file, err := createNew(l.fsys, name) // garbage may have this name
	if err != nil {
		return nil, err
	}
	header := h.Encode()
	end := int64(len(header))
	seg := &segment{Header: h, fsys: l.fsys, name: name, file: file, start: end, end: end, size: end}
	seg.use()
	if _, err = file.WriteAt(header, 0); err != nil {
		seg.remove()
		return nil, err
	}
	// With SyncAlways, writing to a mapping is slower, because each sync write-protects the pages.
	always := l.opts.Sync == SyncAlways()
	switch mapped := mapFile(file, 2*l.opts.SegmentSize, !always); {
	case always:
		seg.allocate = allocateSynced
	case mapped:
		seg.allocate = allocateMapped
	}
	return seg, nil
}

// createDurable creates a durable segment, which a manifest can list. l.changing is held.
func (l *log) createDurable() (*segment, error) {
	seg, err := l.create()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(seg.file.Sync(), vfs.SyncDir(l.fsys, l.dir)); err != nil {
		seg.remove() // it is empty, so its failed sync does not affect the log
		return nil, err
	}
	seg.synced.Store(seg.end)
	return seg, nil
}

// seal seals the active segment, if any, and makes next active. next can be nil. If the active
// segment is no longer needed, seal removes it instead. After an error it is unchanged, unless the
// log has failed. l.changing is held, and all appends are published.
func (l *log) seal(next *segment) error {
	if err := l.changeable(); err != nil {
		return err
	}
	if next != nil && l.unsealed != nil { // there can be only one active segment
		return errNotCopied
	}
	m := *l.manifest
	m.Newest = l.newest
	m.Segments = append([]format.Segment(nil), m.Segments[:len(l.segments)]...) // without the active one
	seg := l.active
	needed := seg != nil && (seg.live > 0 || l.trimsPast || l.hasPins())
	var finish func() error
	var size int64
	if needed {
		index := l.index.Finish(seg.Salt, seg.end, seg.unsynced())
		size = seg.end + int64(len(index))
		m.Segments = append(m.Segments, seg.sealed(size))
		finish = func() error { return seg.finish(index) }
	}
	if next != nil {
		m.Segments = append(m.Segments, format.Segment{Number: next.Number, Salt: next.Salt, Extended: next.Extended})
		next.first, next.newest = l.newest+1, l.newest
	}
	if err := writeManifest(l.fsys, l.dir, &m, finish); err != nil {
		// After ErrFailed, the new manifest may be in place. A lossy segment is never appended to again.
		if needed && !errors.Is(err, store.ErrFailed) && !seg.lossy.Load() {
			err = errors.Join(err, seg.truncate())
		}
		return l.fail(err)
	}
	l.manifest = &m
	l.mu.Lock()
	if needed {
		seg.seal(size, l.index.TrimmedLen())
		l.segments = append(slices.Clip(l.segments), seg)
	}
	if next != nil {
		next.created = l.pins.made
	}
	l.active = next
	l.limit = l.segmentSize()
	l.compaction.look()
	l.mu.Unlock()
	l.tell(true)
	l.index.Reset()
	l.trimsPast = false
	if needed {
		detach(seg.file)
	} else if seg != nil {
		seg.remove()
	}
	return nil
}

// hasPins reports whether there is an open pin.
func (l *log) hasPins() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.pins.open) > 0
}

// finish writes the index of a segment and makes the file durable.
func (s *segment) finish(index []byte) error {
	if _, err := s.file.WriteAt(index, s.end); err != nil {
		return err
	}
	size := s.end + int64(len(index))
	if size < s.allocated {
		if err := s.file.Truncate(size); err != nil {
			return err
		}
	}
	return s.sync(size)
}
