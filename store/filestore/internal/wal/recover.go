package wal

import (
	"errors"
	"io"
	"math"
	"slices"

	"github.com/revkv/kv/internal/atonce"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/internal/bucketdir"
	"github.com/revkv/kv/store/filestore/internal/fsutil"
)

// A log is opened in three steps:
//
//  1. Load opens the segments and verifies their indexes. It changes nothing. If the manifest lists
//     an active segment, the last writer has crashed or is still running. Load then scans that
//     segment up to its torn tail, if any, and freezes it.
//  2. Recover, for writers, removes the files that the manifest does not list, and copies the
//     frozen segment to a new file. The torn tail is not copied.
//  3. loadIndexes decodes the indexes on first use, so an unused bucket costs little.
//
// The frozen segment is copied rather than truncated because its frames may exist only in the page
// cache. After a failed write-back they can never become durable in that file, even if they are
// written again.

// A TornTail is an incomplete frame at the end of a log.
type TornTail struct {
	Bucket string
	File   string
	Offset int64 // the end of the complete frames
	Bytes  int64 // the length of the rest of the file
}

// errRecoveryPending rejects a change of the manifest while a frozen segment awaits its copy.
var errRecoveryPending = errors.New("filestore: recovery is not complete")

// Load reads the log in dir without changing it, and returns its torn tail if it has one. A writer
// calls Recover before it appends.
func Load(env *Env, dir string) (l *Log, torn *TornTail, err error) {
	err = bucketdir.WithManifest(env.FS, dir, func(m *format.Manifest) (err error) {
		l = newLog(env, dir, m)
		torn, err = l.load()
		if err != nil {
			_ = l.releaseSegments() // the files were only read
		}
		return err
	})
	return l, torn, err
}

func (l *Log) load() (torn *TornTail, err error) {
	if err := l.openSegments(nil); err != nil {
		return nil, err
	}
	if err := l.verifyIndexes(); err != nil {
		return nil, err
	}
	if l.active != nil {
		torn, err = l.scanActive()
		if err != nil {
			return nil, err
		}
		l.freeze()
	}
	l.indexesPending.Store(true)
	l.accountSize(l.listedSize())
	return torn, nil
}

// openSegments opens all segments of the manifest before any is read, because another process may
// remove some of them. It shares the segments in reuse instead of opening them again. The caller
// releases the segments, even after an error.
func (l *Log) openSegments(reuse []*segment) error {
	for _, entry := range l.manifest.Segments {
		seg, err := l.openOrReuse(entry, reuse)
		if err != nil {
			return err
		}
		l.lastSegment = max(l.lastSegment, entry.Number)
		if entry.Size == 0 {
			l.active = seg
		} else {
			l.segments = append(l.segments, seg)
		}
	}
	return nil
}

func (l *Log) openOrReuse(entry format.Segment, reuse []*segment) (*segment, error) {
	for _, seg := range reuse {
		if seg.openedAs == entry {
			seg.ref()
			return seg, nil
		}
	}
	return l.openSegment(entry)
}

// verifyIndexes compares the checksums of the indexes of all sealed segments.
func (l *Log) verifyIndexes() error {
	errs := make([]error, len(l.segments))
	atonce.Do(len(l.segments), func(i int) {
		seg := l.segments[i]
		errs[i] = format.CheckIndex(seg.reader(), seg.Salt, seg.end)
	})
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// scanActive finds the end of the complete frames of the active segment, and indexes them in
// memory. It returns the torn tail after them, or nil.
func (l *Log) scanActive() (*TornTail, error) {
	seg := l.active
	fsutil.MapReadOnly(seg.file, seg.size)
	frames := &format.Scanner{Reader: seg.reader(), Salt: seg.Salt, At: seg.start, Newest: l.manifest.Newest}
	torn, err := seg.scan(frames, math.MaxInt64, func(f *format.Frame) bool {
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
	seg.end = frames.At
	if !torn {
		return nil, nil
	}
	return &TornTail{Bucket: l.manifest.Bucket, File: seg.name, Offset: seg.end, Bytes: frames.Size - seg.end}, nil
}

// scan passes the next frames of an active segment to visit, until visit returns false. It reads no
// further than limit, and reports whether it has stopped at a torn tail.
//
// A concurrent writer can complete a frame after scan has read it, and append another one before
// scan looks ahead. That resembles corruption, so scan reports corruption only when it finds it
// twice at the same offset.
func (s *segment) scan(frames *format.Scanner, limit int64, visit func(*format.Frame) bool) (torn bool, err error) {
	corruptAt := int64(-1)
	for {
		size, err := s.file.Size()
		if err != nil {
			return false, err
		}
		s.setFileSize(size)
		frames.Reset(min(size, limit))
		frame, err := frames.NextActive()
		for err == nil && visit(frame) {
			frame, err = frames.NextActive()
		}
		switch {
		case err == nil, err == io.EOF:
			return false, nil
		case err == format.ErrTorn:
			return true, nil
		case !errors.Is(err, store.ErrCorrupt), frames.At == corruptAt:
			return false, err
		}
		corruptAt = frames.At
	}
}

// freeze retires the active segment without writing to its file. The segment gets an index in
// memory, and is read like a sealed segment until compaction has copied it.
func (l *Log) freeze() {
	seg := l.active
	index, indexSize := l.index.Index(seg.name, seg.end)
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.frozenIndex = index
	seg.markSealed(seg.end+indexSize, l.index.TrimmedLen())
	l.segments = append(slices.Clip(l.segments), seg)
	l.frozen = seg
	l.active = nil
	l.trimsSealed = false
	l.releaseIndex()
}

// Recover prepares a loaded log for appends. It can be called again, and then does the remaining
// work. If cleanShutdown is set, the manifest is known to be durable.
func (l *Log) Recover(cleanShutdown bool) error {
	if l.env.ReadOnly {
		return nil
	}
	if err := l.checkWritable(); err != nil { // the directory may have a newer manifest
		return err
	}
	if l.frozen != nil && l.indexesPending.Load() {
		// The copy omits trimmed records. The segment contains their tombstones itself, so the
		// other indexes need not be decoded.
		trimmed, err := l.frozen.loadIndex(l.frozen.frozenIndex, l.manifest.Newest)
		if err != nil {
			return err
		}
		l.markDead(trimmed...)
	}
	if !l.durable {
		if err := l.removeUnlisted(cleanShutdown); err != nil {
			return err
		}
		l.durable = true
	}
	if l.frozen != nil {
		// The disk may be full. The first append retries, unless the error is fatal.
		_ = l.copyFrozen()
	}
	return l.checkWritable()
}

// removeUnlisted makes the manifest durable, and removes the files that it does not list.
func (l *Log) removeUnlisted(cleanShutdown bool) error {
	// The last writer may have stopped before its manifest was durable. A power cut could then
	// restore an older manifest, which lists other files.
	if !cleanShutdown {
		if err := fsutil.ForceSyncDir(l.env.FS, l.dir); err != nil {
			return err
		}
	}
	return bucketdir.RemoveUnlisted(l.env.FS, l.dir, l.manifest)
}

// copyFrozen replaces the frozen segment by a sealed copy. No append or compaction is running.
func (l *Log) copyFrozen() error {
	return l.rewrite(&compactor{log: l, exclusive: true}, []*segment{l.frozen})
}

// awaitFrozenCopy has compaction copy the frozen segment, if there is one, and waits for it.
func (l *Log) awaitFrozenCopy() error {
	if !l.hasFrozen() {
		return nil
	}
	l.mu.RLock()
	err := l.compaction.err
	stalled := l.isStalled()
	l.mu.RUnlock()
	if !stalled || err == nil { // a concurrent call has just reset the error
		err = l.compactWhile(func() bool { return l.frozen != nil || len(l.compaction.sweeps) == 0 })
	}
	switch {
	case !l.hasFrozen():
		return nil
	case err != nil:
		return err
	}
	return errRecoveryPending
}

// mustCopyFrozen reports whether Close has to copy a frozen segment to make the log durable.
func (l *Log) mustCopyFrozen() bool {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	return l.durable && l.checkManifestWritable() == nil && l.hasFrozen()
}

func (l *Log) hasFrozen() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.frozen != nil
}

// loadIndexes decodes the indexes on the first use of the log. After an error the next call
// retries.
func (l *Log) loadIndexes() error {
	if !l.indexesPending.Load() {
		return nil
	}
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	if !l.indexesPending.Load() || l.closed.Load() {
		return nil
	}
	l.measureOthers()
	l.mu.Lock()
	defer l.mu.Unlock()
	trimmed, err := l.decodeIndexes(nil)
	if err != nil {
		return err
	}
	l.markDead(trimmed...)
	l.compaction.requestCheck()
	l.indexesPending.Store(false)
	return nil
}

// decodeIndexes locates the records of l.segments, except for those in skip, and returns their
// tombstones.
func (l *Log) decodeIndexes(skip []*segment) (trimmed []uint64, err error) {
	l.replay = nil
	l.newest = 0
	for _, seg := range l.segments {
		if seg == l.frozen {
			l.newest = max(l.newest, l.manifest.Newest)
		}
		if !slices.Contains(skip, seg) {
			index, err := seg.readIndex()
			if err != nil {
				return nil, err
			}
			tombstones, err := seg.loadIndex(index, l.newest)
			if err != nil {
				return nil, err
			}
			trimmed = append(trimmed, tombstones...)
			l.replay = append(l.replay, replaySegment{seg, *index})
		}
		l.newest = max(l.newest, seg.newest)
	}
	l.newest = max(l.newest, l.manifest.Newest)
	return trimmed, nil
}
