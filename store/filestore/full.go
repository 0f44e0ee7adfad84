package filestore

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A disk can be full for a write, which then has done nothing, or only for the sync after it:
//
//	full for    consequence                               remedy
//	a write     it is undone                              makeSpace: the reserve, and compaction
//	a sync      the segment is lossy: see setSyncErr      abandon it, and renew copies it to a new file

// Append implements store.Log. If the disk is full, it makes space and tries again:
//
//   - Without values, the append expires, deletes or trims records. First it uses a part of the reserve.
//   - Otherwise it waits for compaction, which uses the rest. It fails if there is too little garbage.
//     With values, it also fails if the garbage is not enough to fill the reserve again.
func (l *log) Append(recs []store.Record, trim []uint64) error {
	l.Publish()
	l.appending.Lock()
	defer func() {
		if l.frameEnd == 0 {
			l.appending.Unlock()
		}
	}()
	if err := l.readLate(); err != nil {
		return err
	}
	frees := !slices.ContainsFunc(recs, isValue)
	for again := true; ; {
		err := l.writable()
		if err == nil {
			err = l.reserve.wait(!frees)
		}
		if err == nil {
			err = l.append(recs, trim)
		}
		if !isFull(err) || errors.Is(err, store.ErrFailed) {
			return err
		}
		if !l.makeSpace(frees) {
			failed := l.active != nil && l.active.lossy.Load()
			if !again || !failed && !l.reserve.isFull() {
				return err
			}
			again = false // with a new file, or after compaction has made space since the attempt
		}
	}
}

// isValue reports whether a record puts a value. Only values fill a disk: the engine appends markers
// to remove them.
func isValue(r store.Record) bool { return r.Operation.Kind() == store.Put }

// grown tells the reserve how large the files of the bucket are. l.changing is held.
func (l *log) grown(size int64) {
	if l.reserve != nil {
		l.reserve.grow(size-l.counted, l.largest())
		l.counted = size
	}
}

// largest returns the size of the largest segment until the reserve learns of the next one.
func (l *log) largest() (largest int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.active != nil {
		largest = max(l.active.end, min(2*l.active.end, l.limit)) * 5 / 4 // with its index
	}
	for _, seg := range l.segments {
		largest = max(largest, seg.size)
	}
	return min(largest, l.opts.SegmentSize*5/4) // a larger one has a single append
}

// makeSpace frees space after an append that did not fit, and reports whether to try again.
func (l *log) makeSpace(frees bool) bool {
	r := l.reserve
	if r == nil || !l.isRenewed() { // the copy of the old segment has used the reserve
		return false
	}
	return frees && r.lend(false) || l.compactNow(frees) || frees && r.lend(true)
}

// compactNow reclaims garbage, and reports whether it has.
func (l *log) compactNow(frees bool) bool {
	sealed := l.sealGarbage()
	c := &l.compaction
	l.mu.Lock()
	c.urgent = 1.0 / looks
	if frees {
		c.urgent /= looks
	}
	steps := c.steps
	l.mu.Unlock()
	_ = l.Compact(context.Background()) // the error of the append says more
	l.mu.Lock()
	defer l.mu.Unlock()
	c.urgent = 0
	return sealed || c.steps > steps
}

// sealGarbage seals the active segment if it has garbage, because compaction does not change it. It
// reports whether it has.
func (l *log) sealGarbage() bool {
	seg := l.active
	if seg == nil || seg.lossy.Load() || (seg.end-seg.start-seg.bytes)*looks <= seg.end {
		return false
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	return l.reserve.use(func() error { return l.activateNext(seg.Extended) }) == nil
}

// isStuck reports whether another copy would have no space either, because the disk is still full, and
// there is little more garbage than when the last one failed. l.mu is held.
func (l *log) isStuck() bool {
	c := &l.compaction
	return c.stuck != 0 && l.reserve.isFull() && l.excess() <= c.stuck+l.segmentSize()/looks && time.Now().Before(c.resume)
}

// setSyncErr keeps the first error of a sync, and returns err. Only a full disk is expected to recover, so
// the segment is lossy then, and every other error ends writing. s.syncing is held.
func (s *segment) setSyncErr(err error) error {
	full := isFull(err)
	if !full && !errors.Is(err, vfs.ErrMoved) {
		err = failed(err)
	}
	if err != nil && s.syncErr == nil {
		s.syncErr = err
		s.lossy.Store(full)
	}
	return err
}

// abandon gives up the active segment if it is lossy. Some bytes may never become durable in this file,
// even if they are written again. So nothing more is written to it, and renew copies it to a new file, as
// after a crash.
func (l *log) abandon() {
	l.changing.Lock()
	defer l.changing.Unlock()
	if l.active != nil && l.active.lossy.Load() && l.changeable() == nil {
		l.freeze()
	}
}

// abandonIdle is abandon for Sync. It reports false during an append.
func (l *log) abandonIdle() bool {
	if !l.begin() {
		return false
	}
	defer l.work.Done()
	idle := l.appending.TryLock()
	if idle {
		defer l.appending.Unlock()
		l.abandon()
	}
	return idle
}

// renew copies the segment that freeze has ended to a new file, while there are no appends. What was read from the old
// one may be only in the page cache. After a failed write-back it can never become durable there,
// even if it is written again. So nothing is written to the old file.
func (l *log) renew() error {
	return l.rewrite(&compactor{log: l, alone: true}, []*segment{l.unsealed})
}

// renewLate copies the active segment of an earlier opening if that failed during recovery, or one that
// was abandoned.
func (l *log) renewLate() error {
	if l.isRenewed() {
		return nil
	}
	l.mu.RLock()
	err := l.compaction.err
	stuck := l.isStuck()
	l.mu.RUnlock()
	if !stuck || err == nil { // another call of Compact has just begun
		err = l.Compact(context.Background())
	}
	if l.isRenewed() {
		return nil
	}
	return cmp.Or(err, errNotCopied)
}

// needsRenewal reports whether Close has to copy a segment to make everything durable.
func (l *log) needsRenewal() bool {
	l.changing.Lock()
	defer l.changing.Unlock()
	return l.durable && l.changeable() == nil && !l.isRenewed()
}

// isRenewed reports whether no segment is left for renewLate.
func (l *log) isRenewed() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.unsealed == nil
}

// errNotCopied is for appends before the active segment of an earlier opening is copied.
var errNotCopied = errors.New("filestore: recovery is not complete")

// isFull reports whether an error means that the disk or a quota is full.
func isFull(err error) bool {
	const windowsDiskFull, windowsHandleDiskFull = syscall.Errno(112), syscall.Errno(39)
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		runtime.GOOS == "windows" && (errors.Is(err, windowsDiskFull) || errors.Is(err, windowsHandleDiskFull))
}
