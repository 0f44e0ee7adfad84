package filestore

import (
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// A log is the store of one bucket. It consists of the segments in the directory of the bucket.
//
// Lock order: appending, changing, mu. changing serializes changes to the set of segments, and is held
// during I/O. mu protects memory and is never held during I/O, except by readLate.
type log struct {
	disk
	dir string
	appender
	teller teller
	syncer syncer
	patrol patrol

	changing sync.Mutex // guards the fields below
	manifest *format.Manifest
	number   uint64   // of the newest segment
	next     *segment // prepared to become active, or nil
	deleted  bool
	counted  int64 // size of the files that the reserve knows

	mu         sync.RWMutex // guards the fields below
	segments   []*segment   // sealed, and unsealed
	unsealed   *segment     // an active segment that freeze has ended, until it is copied; or nil
	active     *segment     // nil before the first append
	newest     uint64
	pins       pins
	compaction compaction

	recorded []recorded  // consumed by Records
	unread   atomic.Bool // the indexes were not read yet
	opened   bool        // by Open or Create of the backend
	durable  bool        // its names are, since recover; after Close, everything is

	closed atomic.Bool           // set under mu
	err    atomic.Pointer[error] // why appends fail, or nil
	work   sync.WaitGroup        // background work and reads
}

func (d disk) newLog(dir string, m *format.Manifest) *log {
	l := &log{disk: d, dir: dir, manifest: m, teller: teller{bucket: dirNumber(dir), count: uint16(rand.Uint32())}}
	l.compaction.stepped.L = &l.mu
	l.index.Reset()
	l.limit = l.segmentSize()
	l.countAt = 2 * minReserve
	return l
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
	for i := 0; i < len(l.pins.retired) && !ok; i++ {
		seg = l.pins.retired[i]
		at, ok = seg.find(revision)
	}
	if !ok || seg.locations[at].dead() && len(l.pins.open) == 0 {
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
	p := &l.pins
	l.mu.Lock()
	defer l.mu.Unlock()
	p.made++
	pin := p.made
	p.open = append(p.open, pin)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.closed.Load() {
			return // Close releases the retired segments
		}
		p.open = slices.DeleteFunc(p.open, func(other uint64) bool { return other == pin })
		l.releaseRetired()
	}
}

// pins keep segments readable that a newer manifest has replaced.
type pins struct {
	made    uint64   // number of pins so far
	open    []uint64 // in ascending order
	retired []*segment
}

// keep reports whether a segment existed when an open pin was made.
func (p *pins) keep(s *segment) bool { return len(p.open) > 0 && s.created < p.open[len(p.open)-1] }

// releaseRetired releases the retired segments that no pin keeps. l.mu is held.
func (l *log) releaseRetired() {
	l.pins.retired = slices.DeleteFunc(l.pins.retired, func(s *segment) bool {
		if l.pins.keep(s) {
			return false
		}
		l.work.Go(func() { _ = s.release() }) // removing a large file takes time
		return true
	})
}

// begin reports whether the log is open. Then Close waits until the caller has called l.work.Done.
func (l *log) begin() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	open := !l.closed.Load()
	if open {
		l.work.Add(1)
	}
	return open
}

// withActive calls do with the active segment and the end of its published frames, unless there is none.
func (l *log) withActive(do func(seg *segment, end int64) error) error {
	l.mu.RLock()
	seg := l.active
	if seg == nil {
		l.mu.RUnlock()
		return nil
	}
	end := seg.end
	seg.use()
	l.mu.RUnlock()
	defer func() { _ = seg.release() }() // its owner reports an error
	return do(seg, end)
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
	after := sort.Search(len(segments), func(i int) bool { return segments[i].first > revision })
	if after == 0 {
		return nil
	}
	return segments[after-1]
}

// Records implements store.Log.
func (l *log) Records() iter.Seq2[store.Replayed, error] {
	return func(yield func(store.Replayed, error) bool) {
		err := l.readLate()
		if l.closed.Load() {
			err = store.ErrClosed
		}
		if err != nil {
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
	closed := l.closed.Swap(true)
	l.mu.Unlock()
	if closed {
		return nil
	}
	l.Publish()
	l.work.Wait()
	for _, timer := range []*time.Timer{l.syncer.timer, l.patrol.timer} {
		if timer != nil {
			timer.Stop()
		}
	}
	if l.patrol.holds.Load() {
		l.lock.held.Add(-1)
	}
	var err error
	if l.abandon(); l.needsRenewal() {
		err = l.renew()
		l.work.Wait()
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	l.dropNext()
	if failure := l.err.Load(); failure != nil {
		err = *failure
	} else if l.active != nil && !l.opts.ReadOnly && !l.deleted {
		err = l.reserve.use(func() error { return l.seal(nil) })
	}
	l.durable = l.durable && err == nil && l.unsealed == nil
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
	for _, seg := range slices.Concat(l.all(), l.pins.retired) {
		errs = append(errs, seg.release())
	}
	l.segments, l.active, l.pins.retired, l.recorded = nil, nil, nil, nil
	return errors.Join(errs...)
}

// segmentPath returns the path of a segment.
func segmentPath(dir string, number uint64) string {
	return filepath.Join(dir, format.SegmentName(number))
}
