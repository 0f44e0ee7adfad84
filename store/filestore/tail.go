package filestore

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// A Tail is the log of a bucket that another process writes. It reads the frames that are appended to the active
// segment, up to the position that the writer tells. When the manifest was replaced, it reads the indexes of new
// segments, and has the others already. So its work follows the changes.
//
//	changed                         Next
//	the position, or more frames    reads the new frames
//	the manifest                    also reads new segments, and finds out what compaction has dropped
//	the process                     also compares what both have: a power cut or a restored directory changes the past
//
// A writer of an earlier version tells nothing. Then a complete frame counts, although its sync may fail, and the manifest
// is read again and again.
//
// The log does not append, and log.changing is held by Next.
type Tail struct {
	*log
	live     *Live
	progress *progress     // guarded by log.mu; nil while the file is missing
	token    string        // of the process that had the directory open when the manifest was read
	reader   format.Reader // of the active segment
	created  int64         // when the newest record of the active segment was created

	seen atomic.Uint64 // the position up to which everything was read
	due  atomic.Int64  // when to look at the files without a sign of a change, in nanoseconds since 1970
}

// ErrSetBack is the error of Next if the log has lost revisions that Next has returned, or has others in their place. The
// cause is a power cut, a failed append, or an older copy of the directory.
var ErrSetBack = errors.New("filestore: the log was set back to an earlier revision")

const (
	// lookInterval is how long a tail relies on the writer to tell.
	lookInterval = time.Second
	// blindInterval is the same if the writer tells nothing.
	blindInterval = 10 * time.Millisecond
)

// Volatile implements store.Volatile: the engine does not append.
func (t *Tail) Volatile() {}

// Sync implements store.Syncer.
func (t *Tail) Sync() error { return nil }

// Config returns the configuration of the bucket. It is as new as the result of Next, or newer.
func (t *Tail) Config() []byte { return t.manifest.Config }

// IsTold reports whether the writer keeps the progress file. Otherwise it is an earlier version, and only Changed finds its
// writes.
func (t *Tail) IsTold() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.ask().isOf(t.active)
}

// Changed reports whether Next may return something. It takes about a microsecond, and can be called concurrently with all
// other methods.
func (t *Tail) Changed() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	at := t.ask()
	if uint64(at) != t.seen.Load() || time.Now().UnixNano() >= t.due.Load() {
		return true
	}
	if t.progress == nil { // the first writer after a restore creates it
		if _, ok := fileSize(t.fsys, t.live.path(progressName)); ok {
			return true
		}
	}
	return !at.limits(t.active) && t.hasMore()
}

// ask returns the position that the writer tells.
func (t *Tail) ask() position { return t.progress.ask(t.teller.bucket) }

// hasMore reports whether the active segment has bytes behind the frames that were read.
func (t *Tail) hasMore() bool {
	var head [8]byte
	if t.active != nil {
		_, _ = t.active.file.ReadAt(head[:], t.active.end) // Next returns an error
	}
	return head != [8]byte{}
}

// An Appended is what Next returns.
type Appended struct {
	Records []store.Replayed // in ascending order of revision, without values
	Trimmed []uint64         // may have revisions that were trimmed earlier
}

// Next returns everything that was written since. Only one goroutine at a time calls it, and holds a pin until it has
// applied the result.
//
// An error that matches store.ErrNotFound means that the bucket was deleted, and ErrSetBack that the log is not the one that
// was read. Both are final. With any other error the result is a part, and the next call returns the rest.
func (t *Tail) Next() (a Appended, _ error) {
	t.changing.Lock()
	defer t.changing.Unlock()
	if t.closed.Load() {
		return a, store.ErrClosed
	}
	if t.progress == nil {
		t.openProgress()
	}
	for try := 0; ; try++ {
		at, token := t.ask(), t.token
		onlyFrames := at.isOf(t.active) && at.count() == position(t.seen.Load()).count() && time.Now().UnixNano() < t.due.Load()
		var err error
		if !onlyFrames {
			err = t.look(&a, at)
		}
		if t.token != token { // the directory may be another one, with another progress file
			t.openProgress()
			continue
		}
		if err == nil {
			err = t.read(&a, at)
		}
		// Without a writer every complete frame counts, as for the next opening. After a power cut, or in a copy, the
		// position can be much older than the frames.
		if err == nil && at.limits(t.active) && t.hasMore() && !t.live.hasWriter() {
			err = t.read(&a, at.unlimited())
		}
		changed := t.ask().count() != at.count()
		switch {
		case errors.Is(err, ErrSetBack), errors.Is(err, store.ErrNotFound), err != nil && (try >= maxTries || !changed && !t.replaced()):
			return a, err
		case err == nil && !changed:
			pause := lookInterval
			if !at.isOf(t.active) {
				pause = blindInterval
			}
			if !onlyFrames {
				t.due.Store(time.Now().Add(pause).UnixNano())
			}
			t.seen.Store(uint64(at))
			return a, nil
		}
	}
}

// openProgress continues with the progress file that the directory has now.
func (t *Tail) openProgress() {
	if n := t.live.notifier.Load(); n != nil {
		_ = n.add(t.live.path(progressName)) // without it, watchers learn of changes at the next look
	}
	t.setProgress(openProgress(t.fsys, t.live.dir, false))
}

func (t *Tail) setProgress(p *progress) {
	t.mu.Lock() // Changed may be using the old one
	defer t.mu.Unlock()
	t.progress.close()
	t.progress = p
}

// replaced reports whether the manifest is not the one that the tail has read.
func (t *Tail) replaced() bool {
	m, err := readManifest(t.fsys, t.dir)
	return err == nil && !reflect.DeepEqual(m, t.manifest)
}

// look reads the manifest, and moves to the segments that it lists.
func (t *Tail) look(a *Appended, at position) error {
	m, err := readManifest(t.fsys, t.dir)
	if isDeleted(err) {
		return store.ErrNotFound
	}
	if err != nil {
		return err
	}
	marker, err := readMarker(t.fsys, t.live.dir)
	if err != nil {
		return err
	}
	token := format.MarkerToken(marker)
	if reflect.DeepEqual(m, t.manifest) {
		err = t.checkLast(at)
	} else {
		err = t.move(m, a, at, token == t.token && token != format.NoToken)
	}
	if err == nil {
		t.token = token
	}
	return err
}

// checkLast returns ErrSetBack if the newest record of the active segment was removed or replaced. Readers
// have only published records if the writer tells its position.
func (t *Tail) checkLast(at position) error {
	if t.active == nil || len(t.active.locations) == 0 || at.isOf(t.active) {
		return nil
	}
	rec, err := t.active.read(t.active.locations[len(t.active.locations)-1])
	if errors.Is(err, store.ErrCorrupt) || err == nil && rec.Created != t.created {
		return ErrSetBack
	}
	return err
}

// continues reports whether a manifest has all segments of the tail, with all of their frames. Then nothing was lost.
func (t *Tail) continues(m *format.Manifest) bool {
	return !slices.ContainsFunc(t.all(), func(seg *segment) bool {
		return !slices.ContainsFunc(m.Segments, func(s format.Segment) bool { return s == seg.sealed(s.Size) })
	})
}

// move continues with the segments of a newer manifest. If the same process has written it, the past is the same, and only
// new segments are read. At the opening a is nil, and Records yields the records.
func (t *Tail) move(m *format.Manifest, a *Appended, at position, sameProcess bool) error {
	if t.active != nil && !slices.Contains(m.Segments, t.active.listed) { // it was sealed: read the rest
		if err := t.read(a, at.unlimited()); err != nil {
			return err
		}
	}
	same := sameProcess || t.continues(m)
	var known []*segment
	if same {
		known = t.all()
	}
	next := t.newLog(t.dir, m)
	defer func() { _ = next.releaseAll() }() // on success, only the second use of shared segments
	if err := next.openSegments(known); err != nil {
		return err
	}
	trimmed, err := next.readIndexes(known)
	if err != nil {
		return err
	}
	fresh := slices.DeleteFunc(slices.Clone(next.all()), func(seg *segment) bool { return slices.Contains(known, seg) })
	if seg := next.active; slices.Contains(fresh, seg) {
		seg.first, seg.newest, seg.size = next.newest+1, next.newest, seg.end
	} else if seg != nil {
		next.newest = max(next.newest, seg.newest)
	}
	if !same || a == nil {
		next.kill(trimmed...)
	}
	if next.newest < t.newest || !t.agrees(fresh, same) {
		return ErrSetBack
	}
	if a != nil {
		for rec := range next.Records() {
			if rec.Revision > t.newest {
				a.Records = append(a.Records, rec)
			}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, seg := range fresh {
		seg.created = t.pins.made
	}
	old := t.all()
	t.segments, t.active, t.recorded, t.newest, t.manifest = next.segments, next.active, next.recorded, next.newest, m
	next.segments, next.active = nil, nil
	for _, seg := range old {
		if seg == t.active || slices.Contains(t.segments, seg) {
			next.segments = append(next.segments, seg)
			continue
		}
		t.pins.retired = append(t.pins.retired, seg)
		for _, l := range seg.locations {
			if s, at, ok := t.find(l.revision); !l.dead() && (!ok || s.locations[at].dead()) {
				a.Trimmed = append(a.Trimmed, l.revision)
			}
		}
	}
	if a != nil {
		t.trim(a, trimmed)
	}
	return nil
}

// Close implements store.Log.
func (t *Tail) Close() error {
	defer t.setProgress(nil)
	return t.log.Close()
}

// agrees reports whether fresh segments have the same past as the tail, and marks records as dead that the tail knows to be
// trimmed. Those may have been copied before that. After another process has written, that needs a proof.
func (t *Tail) agrees(fresh []*segment, same bool) bool {
	for _, seg := range fresh {
		for i, l := range seg.locations {
			if l.dead() || l.revision > t.newest {
				continue
			}
			old, at, ok := t.find(l.revision)
			switch live := ok && !old.locations[at].dead(); {
			case same && !live:
				seg.kill(i)
			case same:
			case !live:
				return false
			default:
				was, err := old.read(old.locations[at])
				is, again := seg.read(l)
				if err != nil || again != nil || !reflect.DeepEqual(was, is) {
					return false
				}
			}
		}
	}
	return true
}

// read reads the published frames that were appended to the active segment.
func (t *Tail) read(a *Appended, at position) error {
	seg := t.active
	if seg == nil {
		return nil
	}
	if !at.isOf(seg) {
		at = at.unlimited()
	}
	t.reader.Name, t.reader.File = seg.name, seg.file
	frames := &format.Scanner{Reader: &t.reader, Salt: seg.Salt, At: seg.end, Newest: t.newest}
	_, err := seg.scan(frames, at.end(), func(f *format.Frame) bool {
		if t.ask().count() != at.count() { // perhaps a position in this segment is told now
			return false
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, e := range f.Entries {
			a.Records = append(a.Records, replayed(&e))
			seg.add(locate(&e))
			t.newest, t.created = e.Revision, e.Created
		}
		seg.end, seg.size = frames.At, frames.At
		t.trim(a, f.Trimmed)
		return true
	})
	if errors.Is(err, store.ErrCorrupt) { // other frames may have replaced the last one, and end elsewhere
		return cmp.Or(t.checkLast(0), err)
	}
	return err
}

// trim marks revisions as dead. Their values stay readable until the caller of Next releases its pin. t.mu is held.
func (t *Tail) trim(a *Appended, revisions []uint64) {
	a.Trimmed = append(a.Trimmed, revisions...)
	t.kill(revisions...)
}
