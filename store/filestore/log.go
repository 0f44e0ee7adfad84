package filestore

import (
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A log is the store of one bucket. It consists of the segments in the directory of the bucket.
//
// Lock order: changing, then mu. changing serializes changes to the set of segments, and is held
// during I/O. mu protects memory and is never held during I/O.
type log struct {
	fsys vfs.FS
	dir  string
	opts *Options
	lock *claim // of the directory, or nil; this reference keeps it open during background work

	teller    teller
	changing  sync.Mutex
	deleted   bool  // guarded by changing, like the next four fields
	counted   int64 // size of the files that the reserve knows
	manifest  *format.Manifest
	number    uint64      // of the newest segment
	next      *segment    // prepared to become active, or nil
	preparing atomic.Bool // next exists or is being created

	mu         sync.RWMutex // guards the fields below
	segments   []*segment   // sealed, and unsealed
	unsealed   *segment     // the active segment of an earlier opening, until it is copied; or nil
	active     *segment     // nil before the first append
	newest     uint64
	trimmed    []uint64 // revisions in sealed segments whose locations are not marked as dead yet
	trimmedMax int64    // upper bound for the bytes of these records
	pins       []uint64 // open pins
	pinned     uint64   // number of pins made so far
	retired    []*segment
	compaction compaction
	closed     atomic.Bool // set under mu

	// Only Append and Publish use these fields, and abandon.
	appending   sync.Mutex // held from Append to Publish
	frame       format.FrameWriter
	index       format.IndexWriter // of the active segment
	added       []location         // records of the unpublished append
	trims       []uint64           // revisions that it trims
	frameEnd    int64
	created     int64 // when its last record was created
	told        int64 // the same of the last append that readers in other processes were told of; 0 to tell them of this one
	unpublished bool  // there is an unpublished append
	trimsPast   bool  // the active segment trims records of other segments
	limit       int64 // size at which the active segment is sealed
	countAt     int64 // size at which the reserve learns of the active segment

	recorded  []recorded  // consumed by Records
	unread    atomic.Bool // the indexes were not read yet
	recovered bool        // its names are durable
	unusable  error       // of recover
	opened    bool        // by Open or Create of the backend
	complete  bool        // closed, and everything is durable

	written   atomic.Bool // since the last visit of the patrol
	patrolled bool        // guarded by the patrol

	err    atomic.Pointer[error] // why appends fail, or nil
	work   sync.WaitGroup        // background work and reads
	syncs  atomic.Bool           // the timer is set
	syncer *time.Timer
}

var (
	_ store.ValueReader = (*log)(nil)
	_ store.Syncer      = (*log)(nil)
	_ store.BufferedLog = (*log)(nil)
	_ store.Compacter   = (*log)(nil)
	_ store.ExtendedLog = (*log)(nil)
	_ store.Attacher    = (*log)(nil)
)

// Newest implements store.Log.
func (l *log) Newest() uint64 {
	_ = l.readLate() // Records returns the error
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.newest
}

// append appends records, and trims others, if there is space.
func (l *log) append(recs []store.Record, trim []uint64) error {
	size, err := l.check(recs, trim)
	if err != nil || size == 0 {
		return err
	}
	if err := l.rotate(size, slices.ContainsFunc(recs, isExtended)); err != nil {
		return err
	}
	seg := l.active
	if l.opts.Sync == SyncAlways() {
		release, err := seg.hold()
		if err != nil {
			return l.fail(err)
		}
		defer release()
	}
	if seg.unclean {
		if err := seg.truncate(); err != nil {
			return l.fail(err)
		}
	}
	frame := l.encode(recs)
	if seg.allocate > 0 && seg.end+int64(len(frame)) > seg.allocated {
		if err := seg.check(); err != nil { // a longer file would hide that it was truncated
			return l.fail(err)
		}
	}
	if _, err := seg.file.WriteAt(frame, seg.end); err != nil {
		// The append was not acknowledged, so the log can continue if truncate restores the file.
		return l.fail(seg.undo(err))
	}
	l.frameEnd = seg.end + int64(len(frame))
	if !l.reserve().isFull() {
		seg.preallocate(l.frameEnd)
	}
	if l.opts.Sync == SyncAlways() {
		if err := seg.sync(l.frameEnd); err != nil {
			return l.fail(seg.undo(err))
		}
	}
	for i := range recs {
		l.index.Add(format.EntryOf(&recs[i], int64(l.added[i].offset)))
	}
	if n := len(recs); n > 0 {
		l.created = recs[n-1].Created
	} else {
		l.told = 0
	}
	l.unpublished = true
	return nil
}

// Extended implements store.ExtendedLog.
func (l *log) Extended() {}

// Buffered implements store.BufferedLog.
func (l *log) Buffered() bool { return l.opts.Sync != SyncAlways() }

// isExtended reports whether a record needs an extended segment.
func isExtended(r store.Record) bool { return r.Operation != r.Operation.Kind() }

// check returns an upper bound for the size of the frame, or 0 for an empty append.
func (l *log) check(recs []store.Record, trim []uint64) (size int64, err error) {
	newest := l.newest
	for i := range recs {
		if recs[i].Revision <= newest || recs[i].Revision > store.MaxRevision {
			return 0, fmt.Errorf("%w: %d after %d", store.ErrOrder, recs[i].Revision, newest)
		}
		newest = recs[i].Revision
		size += int64(recs[i].Len()) + format.RecordRoom
	}
	l.trims = append(l.trims[:0], trim...)
	slices.Sort(l.trims)
	l.trims = slices.Compact(l.trims)
	from, _ := slices.BinarySearch(l.trims, 1)
	to, _ := slices.BinarySearch(l.trims, newest+1)
	l.trims = l.trims[from:to]
	if size += int64(len(l.trims)) * 10; size > 0 {
		size += frameRoom
	}
	if size > format.MaxFrame {
		return 0, fmt.Errorf("%w: %d bytes, the limit is %d", store.ErrTooLarge, size, format.MaxFrame)
	}
	return size, nil
}

// frameRoom is an upper bound for the size of a frame without records and revisions.
const frameRoom = 32

// encode returns the frame of an append, and sets the locations of its records.
func (l *log) encode(recs []store.Record) []byte {
	seg := l.active
	l.frame.Reset()
	l.added = l.added[:0]
	for i := range recs {
		offset := l.frame.Len()
		l.frame.Record(&recs[i])
		l.added = append(l.added, location{recs[i].Revision, uint32(seg.end + offset), uint32(l.frame.Len() - offset)})
	}
	l.frame.Trim(l.trims)
	return l.frame.Finish(seg.salt, seg.end, seg.unsynced())
}

// Publish implements store.ValueReader.
func (l *log) Publish() {
	if !l.unpublished {
		return
	}
	defer l.appending.Unlock()
	l.unpublished = false
	l.mu.Lock()
	seg := l.active
	for _, at := range l.added {
		seg.add(at)
		l.newest = at.revision
	}
	seg.end = l.frameEnd
	seg.size = seg.end
	for _, revision := range l.trims {
		l.trim(revision)
	}
	l.compactLater()
	l.mu.Unlock()
	if l.opts.Sync == SyncAlways() || l.created-l.told >= int64(TellInterval) || l.created < l.told {
		l.told = l.created
		l.tell(false)
	}
	if cap(l.added) > 1<<14 {
		l.added, l.trims = nil, nil
	}
	l.syncLater()
	l.prepareLater()
	if l.lock != nil && !l.written.Load() {
		l.written.Store(true)
		l.lock.patrol.add(l)
	}
}

// writable returns an error if the log accepts no appends.
func (l *log) writable() error {
	switch err := l.err.Load(); {
	case l.closed.Load():
		return store.ErrClosed
	case l.opts.ReadOnly:
		return store.ErrReadOnly
	case err != nil:
		return *err
	}
	return nil
}

// fail returns err. If it matches store.ErrFailed, all later appends return it too.
func (l *log) fail(err error) error {
	err = lost(err)
	if errors.Is(err, store.ErrFailed) && l.err.CompareAndSwap(nil, &err) {
		l.opts.Log.Error("bucket accepts no more writes", l.about(), "error", err)
	}
	return err
}

// about returns the bucket for log messages.
func (l *log) about() slog.Attr { return slog.String("dir", l.dir) }

// Value implements store.ValueReader.
func (l *log) Value(revision uint64) ([]byte, error) {
	if err := l.readLate(); err != nil {
		return nil, err
	}
	l.mu.RLock()
	if l.closed.Load() {
		l.mu.RUnlock()
		return nil, store.ErrClosed
	}
	seg, at, ok := l.find(revision)
	for i := 0; i < len(l.retired) && !ok; i++ {
		seg = l.retired[i]
		at, ok = seg.find(revision)
	}
	if !ok || seg.locations[at].dead() && len(l.pins) == 0 {
		l.mu.RUnlock()
		return nil, fmt.Errorf("%w: revision %d", store.ErrNotFound, revision)
	}
	where := seg.locations[at]
	seg.use()
	l.work.Add(1) // Close waits: a later opening may create a file of this name
	defer l.work.Done()
	l.mu.RUnlock()
	rec, err := seg.read(where)
	_ = seg.release() // a failed close loses no data
	return rec.Value, err
}

// Pin implements store.ValueReader. The segments at the time of a pin have all values that were
// readable then, so compaction does not remove them until release.
func (l *log) Pin() (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pinned++
	pin := l.pinned
	l.pins = append(l.pins, pin)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.closed.Load() {
			return // Close removes the retired segments
		}
		l.pins = slices.DeleteFunc(l.pins, func(p uint64) bool { return p == pin })
		l.retired = slices.DeleteFunc(l.retired, func(s *segment) bool {
			if l.isPinned(s) {
				return false
			}
			l.work.Go(s.remove)
			return true
		})
	}
}

// isPinned reports whether a segment existed when an open pin was made. l.mu is held.
func (l *log) isPinned(s *segment) bool {
	return slices.ContainsFunc(l.pins, func(pin uint64) bool { return s.created < pin })
}

// find returns the location of a revision. l.mu is held.
func (l *log) find(revision uint64) (seg *segment, at int, ok bool) {
	if l.active != nil && revision >= l.active.first {
		seg = l.active
	} else if seg = holder(l.segments, revision); seg == nil {
		return nil, 0, false
	}
	at, ok = seg.find(revision)
	return seg, at, ok
}

// holder returns the sealed segment whose range contains a revision, or nil.
func holder(segments []*segment, revision uint64) *segment {
	lo, hi := 0, len(segments)
	for lo < hi {
		if mid := (lo + hi) / 2; segments[mid].first <= revision {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == 0 {
		return nil
	}
	return segments[lo-1]
}

// Records implements store.Log.
func (l *log) Records() iter.Seq2[store.Replayed, error] {
	return func(yield func(store.Replayed, error) bool) {
		if l.closed.Load() {
			yield(store.Replayed{}, store.ErrClosed)
			return
		}
		if err := l.readLate(); err != nil {
			yield(store.Replayed{}, err)
			return
		}
		segments := l.recorded
		l.recorded = nil
		for _, s := range segments {
			for i := range s.index.Len {
				if e, _ := s.index.Next(); !s.seg.locations[i].dead() && !yield(replayed(&e), nil) {
					return
				}
			}
		}
	}
}

// replayed returns the record of an entry, with a key of its own.
func replayed(e *format.Entry) store.Replayed {
	rec := store.Replayed{Record: e.Record, Size: e.ValueSize}
	rec.Key = strings.Clone(rec.Key)
	return rec
}

// all returns the segments, with the active one. l.mu or l.changing is held.
func (l *log) all() []*segment {
	if l.active == nil {
		return l.segments
	}
	return append(slices.Clip(l.segments), l.active)
}

// Close implements store.Log. It seals the active segment, so the next opening reads only
// indexes. After an error the directory is in the same state as after a crash.
func (l *log) Close() error {
	l.mu.Lock()
	if l.closed.Load() {
		l.mu.Unlock()
		return nil
	}
	l.closed.Store(true)
	l.mu.Unlock()
	l.Publish()
	if l.syncer != nil {
		l.syncer.Stop()
	}
	l.work.Wait()
	var err error
	if l.abandon(); l.needsRenewal() {
		err = l.renew(&compactor{log: l, alone: true})
		l.work.Wait()
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	l.dropNext()
	if failure := l.err.Load(); failure != nil {
		err = *failure
	} else if l.active != nil && !l.opts.ReadOnly && !l.deleted {
		err = l.reserve().use(func() error { return l.seal(nil) })
	}
	l.complete = err == nil && l.recovered && l.unsealed == nil
	err = errors.Join(err, l.releaseAll())
	if l.deleted {
		err = errors.Join(err, removeBucket(l.fsys, l.dir))
	}
	return err
}

// releaseAll releases the files of the log. Readers may still use some of them.
func (l *log) releaseAll() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, seg := range l.all() {
		errs = append(errs, seg.release())
	}
	for _, seg := range l.retired {
		seg.remove()
	}
	l.segments, l.active, l.retired, l.recorded = nil, nil, nil, nil
	return errors.Join(errs...)
}

// segmentPath returns the path of a segment.
func segmentPath(dir string, number uint64) string {
	return filepath.Join(dir, format.SegmentName(number))
}
