package filestore

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// An appender is the part of a log that only the writer uses.
type appender struct {
	appending sync.Mutex // held from Append to Publish; guards the other fields
	frame     format.FrameWriter

	// The append that is not published yet.
	added    []location // its records
	trims    []uint64   // revisions that it trims
	frameEnd int64      // 0 if there is none
	created  int64      // when its last record was created; 0 if it has none

	// The active segment.
	index     format.IndexWriter
	trimsPast bool        // it trims records of other segments
	limit     int64       // size at which it is sealed
	countAt   int64       // size at which the reserve learns of it
	preparing atomic.Bool // the next one exists or is being created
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
	end := seg.end + int64(len(frame))
	if seg.allocate > 0 && end > seg.allocated {
		if err := seg.check(); err != nil { // a longer file would hide that it was truncated
			return l.fail(err)
		}
	}
	if _, err := seg.file.WriteAt(frame, seg.end); err != nil {
		// The append was not acknowledged, so the log can continue if truncate restores the file.
		return l.fail(seg.undo(err))
	}
	if !l.reserve.isFull() {
		seg.preallocate(end)
	}
	if l.opts.Sync == SyncAlways() {
		if err := seg.sync(end); err != nil {
			return l.fail(seg.undo(err))
		}
	}
	l.frameEnd, l.created = end, 0
	for i := range recs {
		l.index.Add(format.EntryOf(&recs[i], int64(l.added[i].offset)))
		l.created = recs[i].Created
	}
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
	return l.frame.Finish(seg.Salt, seg.end, seg.unsynced())
}

// Publish implements store.ValueReader.
func (l *log) Publish() {
	if l.frameEnd == 0 {
		return
	}
	defer l.appending.Unlock()
	l.mu.Lock()
	seg := l.active
	for _, at := range l.added {
		seg.add(at)
		l.newest = at.revision
	}
	seg.end, seg.size = l.frameEnd, l.frameEnd
	l.frameEnd = 0
	for _, revision := range l.trims {
		l.trim(revision)
	}
	l.compactLater()
	l.mu.Unlock()
	if since := l.created - l.teller.told; !l.Buffered() || l.created == 0 || since < 0 || since >= int64(TellInterval) {
		l.teller.told = l.created
		l.tell(false)
	}
	if cap(l.added) > 1<<14 {
		l.added, l.trims = nil, nil
	}
	l.syncLater()
	l.prepareLater()
	l.patrolLater()
}
