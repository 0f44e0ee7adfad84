package filestore

import (
	"cmp"
	"errors"
	"io"
	"math"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/internal/atonce"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A TornTail is an incomplete append at the end of a log after a crash. It was never acknowledged,
// or was not synced yet with SyncEvery and SyncNever.
type TornTail struct {
	Bucket string
	File   string
	Offset int64 // end of the complete frames
	Bytes  int64 // after the complete frames
}

// A recorded has the records of a segment for log.Records.
type recorded struct {
	seg   *segment
	index format.Index
}

// loadLog reads the log of a bucket without changing it. The log is read-only until recover.
func (d disk) loadLog(dir string) (l *log, torn *TornTail, err error) {
	err = withManifest(d.fsys, dir, func(m *format.Manifest) (err error) {
		l = d.newLog(dir, m)
		if torn, err = l.load(); err != nil {
			_ = l.releaseAll() // the files were only read
		}
		return err
	})
	return l, torn, err
}

// load opens all segments, and compares the checksums of their indexes. Decoding these waits for the first use of the log. If a
// segment is active, after a crash or while another process writes, load reads its frames.
func (l *log) load() (torn *TornTail, err error) {
	if err := l.openSegments(nil); err != nil {
		return nil, err
	}
	errs := make([]error, len(l.segments))
	atonce.Do(len(errs), func(i int) {
		seg := l.segments[i]
		errs[i] = format.CheckIndex(seg.reader(), seg.Salt, seg.end)
	})
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	if seg := l.active; seg != nil {
		mapAll(seg.file, seg.size)
		frames := &format.Scanner{Reader: seg.reader(), Salt: seg.Salt, At: seg.start, Newest: l.manifest.Newest}
		isTorn, err := seg.scan(frames, math.MaxInt64, func(f *format.Frame) bool {
			for i := range f.Entries {
				l.index.Add(&f.Entries[i])
			}
			for _, revision := range f.Trimmed {
				l.index.Trim(revision)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
		if seg.end = frames.At; isTorn {
			torn = &TornTail{l.manifest.Bucket, seg.name, seg.end, frames.Size - seg.end}
		}
		l.freeze()
	}
	l.unread.Store(true)
	l.grown(l.Size())
	return torn, nil
}

// openSegments opens all segments before they are read, because another process may remove some during the reads. Those that
// are known are shared with another log. The caller releases them, even after an error.
func (l *log) openSegments(known []*segment) (err error) {
	for _, s := range l.manifest.Segments {
		var seg *segment
		if i := slices.IndexFunc(known, func(seg *segment) bool { return seg.listed == s }); i >= 0 {
			seg = known[i]
			seg.use()
		} else if seg, err = openSegment(l.fsys, l.dir, l.manifest.Bucket, s); err != nil {
			return err
		}
		if l.number = max(l.number, s.Number); s.Size == 0 {
			l.active = seg
		} else {
			l.segments = append(l.segments, seg)
		}
	}
	return nil
}

// scan passes the next frames of an active segment to found, until that returns false. It reads no further than limit, and
// reports whether it has ended at a torn tail.
func (s *segment) scan(frames *format.Scanner, limit int64, found func(*format.Frame) bool) (torn bool, err error) {
	// Another process may write a frame after it was read here, but before a later one is read. So damage is read twice.
	for damaged := int64(-1); ; damaged = frames.At {
		size, err := s.file.Size()
		if err != nil {
			return false, err
		}
		frames.Reset(min(size, limit))
		f, err := frames.NextActive()
		for err == nil && found(f) {
			f, err = frames.NextActive()
		}
		if err == nil || err == io.EOF || err == format.ErrTorn {
			return err == format.ErrTorn, nil
		}
		if !errors.Is(err, store.ErrCorrupt) || damaged == frames.At {
			return false, err
		}
	}
}

// freeze ends appends to the active segment without writing to it. It gets an index in memory, and is like a sealed one until
// renew has copied it.
func (l *log) freeze() {
	seg := l.active
	index, size := l.index.Index(seg.name, seg.end)
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.index = index
	seg.seal(seg.end+size, l.index.TrimmedLen())
	l.segments = append(slices.Clip(l.segments), seg)
	l.unsealed, l.active, l.trimsPast = seg, nil, false
}

// readLate reads the indexes before the first use of the log. After an error, the next call tries again.
func (l *log) readLate() error {
	if !l.unread.Load() {
		return nil
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unread.Load() || l.closed.Load() {
		return nil
	}
	trimmed, err := l.readIndexes(nil)
	if err != nil {
		return err
	}
	l.kill(trimmed...)
	l.compaction.look()
	l.unread.Store(false)
	return nil
}

// readIndexes finds the records of all segments that are not active and not known. It returns the revisions that these trim.
func (l *log) readIndexes(known []*segment) (trimmed []uint64, err error) {
	l.recorded, l.newest = nil, 0
	for _, seg := range l.segments {
		if seg == l.unsealed {
			l.newest = max(l.newest, l.manifest.Newest)
		}
		if !slices.Contains(known, seg) {
			index, err := seg.readIndex()
			if err != nil {
				return nil, err
			}
			more, err := seg.load(index, l.newest)
			if err != nil {
				return nil, err
			}
			trimmed, l.recorded = append(trimmed, more...), append(l.recorded, recorded{seg, *index})
		}
		l.newest = max(l.newest, seg.newest)
	}
	l.newest = max(l.newest, l.manifest.Newest)
	return trimmed, nil
}

// load sets the locations of a segment whose revisions follow after another one, and returns its tombstones.
func (s *segment) load(index *format.Index, after uint64) ([]uint64, error) {
	s.first, s.newest = after+1, after
	s.locations, s.live, s.bytes = make([]location, 0, index.Len), 0, 0
	trimmed, err := index.Each(func(e *format.Entry) error {
		if e.Revision <= after || e.Offset < s.start {
			return s.reader().Corrupt(s.end, "expected a revision above %d, found %d", after, e.Revision)
		}
		s.add(locate(e))
		return nil
	})
	s.synced.Store(s.end)
	s.seal(s.size, len(trimmed))
	return trimmed, err
}

// recover prepares a loaded log for appends, or does what is left of that. It removes files that the manifest does not list, and
// replaces an active segment that a crash has left. If clean is true, the manifest is durable.
func (l *log) recover(clean bool) error {
	if l.opts.ReadOnly {
		return nil
	}
	if err := l.writable(); err != nil { // the directory may have a newer manifest
		return err
	}
	if seg := l.unsealed; seg != nil && l.unread.Load() {
		// Its copy omits trimmed records. It has their tombstones itself, so the other indexes can stay unread.
		trimmed, err := seg.load(seg.index, l.manifest.Newest)
		if err != nil {
			return err
		}
		l.kill(trimmed...)
	}
	if !l.durable {
		if err := l.removeGarbage(clean); err != nil {
			return err
		}
		l.durable = true
	}
	if l.unsealed != nil {
		_ = l.renew() // unless the log has failed, the first append tries again: the disk may be full
	}
	return l.writable()
}

// removeGarbage makes the manifest durable, and removes the files that it does not list.
func (l *log) removeGarbage(clean bool) error {
	// The process that wrote the manifest may have ended before a successful sync. Then a power cut
	// could bring back an older manifest, which lists other files.
	if !clean {
		if err := settle(l.fsys, l.dir); err != nil {
			return err
		}
	}
	listed := map[string]bool{format.ManifestName: true}
	for _, s := range l.manifest.Segments {
		listed[format.SegmentName(s.Number)] = true
	}
	names, err := list(l.fsys, l.dir)
	for _, name := range names {
		if isOurs(name) && !isAttachment(name) && !listed[name] {
			_ = l.fsys.Remove(filepath.Join(l.dir, name)) // the next opening tries again
		}
	}
	return err
}

// isOurs reports whether this package writes files of this name. Other files are never changed.
func isOurs(name string) bool {
	return format.IsSegment(name) || slices.Contains([]string{format.ManifestName, format.ManifestName + tempSuffix, format.DeletedName, settleName}, name) ||
		isAttachment(name)
}

// removeBucket removes the directory of a deleted bucket. It removes the renamed manifest last,
// because segments without one would be damage.
func removeBucket(fsys vfs.FS, dir string) error {
	// First make the rename to DELETED durable: the process that deleted the bucket may have been killed.
	if err := settle(fsys, dir); err != nil {
		return err
	}
	names, err := list(fsys, dir)
	for _, name := range names {
		if isOurs(name) && name != format.DeletedName {
			err = errors.Join(err, fsys.Remove(filepath.Join(dir, name)))
		}
	}
	if err == nil {
		err = vfs.SyncDir(fsys, dir)
	}
	if err == nil {
		err = removeIfExists(fsys, filepath.Join(dir, format.DeletedName))
	}
	if err != nil {
		return err
	}
	return fsys.Remove(dir)
}
