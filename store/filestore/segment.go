package filestore

import (
	"errors"
	"io/fs"
	"math"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A segment is a file of a log, with the location of each record. Appends go to the active segment.
// A log has at most one. The others are sealed: only the dead flags of their records change.
//
// log.mu guards the fields that are not atomic. Revisions and offsets of a sealed segment can be
// read without it.
type segment struct {
	format.Header
	fsys   vfs.FS
	name   string
	file   vfs.File
	index  *format.Index  // of an active segment that is to be copied: the file has none
	listed format.Segment // in the manifest when the file was opened

	start     int64 // offset of the first frame
	end       int64 // end of the frames, and offset of the index of a sealed segment
	size      int64 // of the file, without preallocated zeros
	first     uint64
	newest    uint64 // all records are from first to newest, and no other segment has records in that range
	locations []location
	sparse    sparseIndex // finds locations in a sealed segment
	live      int         // number of live records
	bytes     int64       // of the live records
	largest   uint32      // size of the largest record
	waste     int64       // bytes that compaction would reclaim
	kept      int64       // part of waste that compaction has just kept
	created   uint64      // pins.made when the segment became visible
	damaged   bool        // compaction cannot read it

	syncing   sync.Mutex
	syncErr   error        // of the first failed sync; guarded by syncing
	lossy     atomic.Bool  // the disk was full for a sync: bytes may be only in the page cache, and stay there
	synced    atomic.Int64 // the file is durable up to here
	allocate  int64        // bytes to preallocate at a time
	allocated int64        // the file is at least this long; only Append uses it
	unclean   bool         // there are bytes of a failed append after the frames; only Append uses it

	users   atomic.Int32 // number of users: the log, reads and backups
	removed atomic.Bool  // the last user removes the file
}

// A location is the position of a record in its segment.
type location struct {
	revision uint64
	offset   uint32
	size     uint32 // includes the flag dead
}

const dead = 1 << 31

func (l *location) dead() bool   { return l.size&dead != 0 }
func (l *location) bytes() int64 { return int64(l.size &^ dead) }

// openSegment opens a segment that a manifest lists, for reading.
func openSegment(fsys vfs.FS, dir, bucket string, s format.Segment) (*segment, error) {
	name := segmentPath(dir, s.Number)
	file, err := fsys.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &store.CorruptError{File: name, Reason: "expected a segment, found no file; a copy of an open directory can lack some, a backup does not", Err: fs.ErrNotExist}
	}
	if err != nil {
		return nil, err
	}
	seg := &segment{fsys: fsys, name: name, file: file, listed: s}
	seg.use()
	if seg.size, err = file.Size(); err == nil {
		seg.Header, seg.start, err = format.CheckHeader(seg.reader(), bucket, s)
		seg.Config = nil // only for repairs
	}
	if seg.end = seg.start; err == nil && s.Size > 0 {
		seg.end, err = s.Index, seg.reader().CheckSize(s.Size)
		mapAll(file, seg.size)
	}
	if err != nil {
		_ = seg.release() // it was only read
		return nil, err
	}
	return seg, nil
}

// sealed returns the segment as a manifest lists it, with an index that ends at size.
func (s *segment) sealed(size int64) format.Segment {
	return format.Segment{Number: s.Number, Salt: s.Salt, Size: size, Index: s.end, Extended: s.Extended}
}

// extend changes the header of a segment that no manifest lists, so that it can have extended records.
func (s *segment) extend() (err error) {
	if !s.Extended {
		s.Extended = true // after an error, the segment is removed
		_, err = s.file.WriteAt(s.Encode(), 0)
	}
	return err
}

// reader returns a reader of the file.
func (s *segment) reader() *format.Reader {
	return &format.Reader{Name: s.name, File: s.file, Size: s.size}
}

// readIndex returns the index of a segment that is not appended to.
func (s *segment) readIndex() (*format.Index, error) {
	if s.index != nil {
		return s.index, nil
	}
	return format.ReadIndex(s.reader(), s.Salt, s.end)
}

// isEmpty reports whether the segment has no frames.
func (s *segment) isEmpty() bool { return s.end == s.start }

// use keeps the file open until the matching release.
func (s *segment) use() { s.users.Add(1) }

// release ends one use of the file. If the system cannot remove a file that another process reads,
// the next opening removes it.
func (s *segment) release() error {
	if s.users.Add(-1) > 0 {
		return nil
	}
	err := s.file.Close()
	if s.removed.Load() {
		_ = s.fsys.Remove(s.name)
		return nil
	}
	return err
}

// remove releases the file, and removes it after its last use.
func (s *segment) remove() {
	s.removed.Store(true)
	_ = s.release()
}

// mapFile maps a file into memory if that is supported.
func mapFile(f vfs.File, size int64, write bool) bool {
	m, ok := f.(vfs.Mapper)
	return ok && m.Map(size, write) == nil
}

// mapAll maps a file for reading, so that it needs no descriptor: there may be thousands.
func mapAll(f vfs.File, size int64) {
	mapFile(f, size, false)
	detach(f)
}

// detach closes the descriptor of a mapped file that does not grow any more.
func detach(f vfs.File) {
	if m, ok := f.(vfs.Mapper); ok {
		_ = m.Detach() // optional
	}
}

// locate returns the location of a record.
func locate(e *format.Entry) location {
	return location{e.Revision, uint32(e.Offset), uint32(e.Size())}
}

// add adds the location of a record.
func (s *segment) add(l location) {
	s.locations = append(s.locations, l)
	s.newest = l.revision
	s.live++
	s.bytes += l.bytes()
	s.largest = max(s.largest, l.size)
}

// kill marks a record as dead and returns its size, or 0 if it was already dead.
func (s *segment) kill(at int) int64 {
	l := &s.locations[at]
	if l.dead() {
		return 0
	}
	freed := l.bytes()
	l.size |= dead
	s.live--
	s.bytes -= freed
	s.waste += freed + (s.size-s.end)/int64(len(s.locations)) // and its share of the index
	return freed
}

// seal completes the segment and computes its waste. That includes dead records, and the heads of
// frames that compaction would merge.
func (s *segment) seal(size int64, tombstones int) {
	s.size = size
	s.sparse = newSparseIndex(s.locations)
	frames := 1 + (s.end-s.start)/compactedFrame
	s.waste = max(0, s.end-s.start-s.bytes-int64(tombstones)-frames*frameRoom)
	if n := int64(len(s.locations)); n > 0 {
		s.waste += (n - int64(s.live)) * (s.size - s.end) / n
	}
}

// read returns a record. The value belongs to the caller.
func (s *segment) read(l location) (store.Record, error) {
	return format.ReadRecord(s.name, s.file, int64(l.offset), l.bytes(), l.revision)
}

// unsynced returns how many bytes of the frames may not be durable.
func (s *segment) unsynced() int64 { return max(0, s.end-s.synced.Load()) }

// sync makes the file durable up to an offset, and checks that it would be found again. After a failed
// sync all others fail too: the kernel reports a write-back error once and then marks the pages clean, so
// a later sync would succeed although data is lost.
func (s *segment) sync(end int64) error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	if s.syncErr != nil || end <= s.synced.Load() {
		return s.syncErr
	}
	release, err := s.hold()
	if errors.Is(err, vfs.ErrUnopened) { // nothing has failed yet
		return err
	}
	if err == nil {
		defer release()
		err = s.file.Sync()
	}
	if err == nil {
		err = s.check()
	}
	if err == nil {
		s.synced.Store(end)
	}
	return s.setSyncErr(err)
}

// zeros are written after the frames to preallocate the file. A sync is much faster if the length
// of the file has not changed, and a mapping can be written only within the file.
var zeros [1 << 19]byte

const (
	allocateSynced = int64(len(zeros))
	allocateMapped = 1 << 15
)

// preallocate extends the file after an offset, unless the disk is full.
func (s *segment) preallocate(end int64) {
	if s.allocate == 0 || end <= s.allocated {
		return
	}
	s.allocated = end + min(end, s.allocate)
	var err error
	if f, ok := s.file.(vfs.Allocator); ok {
		err = f.Allocate(end, s.allocated)
	} else {
		_, err = s.file.WriteAt(zeros[:s.allocated-end], end)
	}
	if err != nil {
		s.allocated = math.MaxInt64
	}
}

// hold keeps a descriptor for several calls. So they cannot fail for lack of one. The caller calls
// release afterwards.
func (s *segment) hold() (release func(), err error) {
	p, ok := s.file.(vfs.Parker)
	if !ok {
		return func() {}, nil
	}
	return p.Release, p.Hold()
}

// undo removes an append that failed with err. It returns all errors.
func (s *segment) undo(err error) error {
	if errors.Is(err, vfs.ErrMoved) || errors.Is(err, vfs.ErrUnopened) { // there is nothing to remove
		return err
	}
	return errors.Join(err, s.truncate())
}

// truncate durably removes all bytes after the frames: an incomplete append or index. That needs a
// descriptor, and on some file systems space. Without them, or while the disk is read-only, the next append
// tries again first.
func (s *segment) truncate() error {
	release, err := s.hold()
	if err != nil {
		s.unclean = errors.Is(err, vfs.ErrUnopened)
		return err
	}
	defer release()
	s.allocated = 0
	synced := min(s.synced.Swap(0), s.end) // the length is not durable
	err = s.file.Truncate(s.end)
	if s.unclean = isFull(err) || isDenied(err) && !s.lossy.Load(); s.unclean {
		s.allocated = math.MaxInt64                     // finish shortens the file
		_, _ = s.file.WriteAt(zeros[:frameRoom], s.end) // or a complete frame could come back after a crash
		return err
	}
	if err != nil {
		return failed(err)
	}
	s.syncing.Lock()
	defer s.syncing.Unlock()
	// Sync again even after a failed sync: the failed append must not come back after a power cut.
	err = s.setSyncErr(s.file.Sync())
	if s.syncErr == nil {
		synced = s.end
	}
	if err == nil {
		s.synced.Store(synced)
	}
	return failed(err)
}

// isDenied reports whether an error means that the system does not permit a change, and has done nothing.
func isDenied(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
}
