package journal

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"

	"github.com/revkv/kv/internal/base/metrics"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/internal/disk/progress"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// newSuffix is the suffix of a journal until its header is durable. It is not fsutil.TempSuffix,
// because files with that suffix are wrapped, which hides optional interfaces such as
// vfs.Allocator.
const newSuffix = ".new"

// allocationStep is the most by which the file is extended in advance. A sync is much faster if the
// length of the file has not changed.
const allocationStep = 1 << 19

// A Frame is a frame of a segment, with its place.
type Frame struct {
	Segment string // see SegmentKey
	Salt    uint32 // of the segment, whose name can be reused
	Offset  int64
	Bytes   []byte
}

func (f *Frame) end() int64 { return f.Offset + int64(len(f.Bytes)) }

// bucket returns the name of the directory of the segment.
func (f *Frame) bucket() string {
	dir, _, _ := strings.Cut(f.Segment, "/")
	return dir
}

// record returns the journal's record of the frame. The journal reuses the record format of segments,
// and has no times to store, so Created holds the frame's offset and Deadline the segment's salt.
func (f *Frame) record(number uint64) store.Record {
	return store.Record{
		Revision: number, Operation: store.Put, Key: f.Segment, Value: f.Bytes,
		Created: f.Offset, Deadline: int64(f.Salt),
	}
}

// frameOffset returns the Offset of the Frame in a record of the journal.
func frameOffset(e *format.Entry) int64 { return e.Created }

// segmentSalt returns the Salt of the Frame in a record of the journal.
func segmentSalt(e *format.Entry) uint32 { return uint32(e.Deadline) }

// SegmentKey returns the name under which the journal knows the segment at a path.
func SegmentKey(path string) string {
	return filepath.Base(filepath.Dir(path)) + "/" + filepath.Base(path)
}

// isSegmentKey reports whether a key names a segment, and so no file outside of the database.
func isSegmentKey(key string) bool {
	dir, name, _ := strings.Cut(key, "/")
	_, isBucket := format.DirNumber(dir)
	return isBucket && format.IsSegment(name)
}

func pathIn(root string) string { return filepath.Join(root, format.JournalName) }

// A file is a journal that is open for appends. It has the format of an active segment, with a
// record for each Frame. No byte of it is written twice, except for preallocated zeros.
type file struct {
	vfs.File
	byName  vfs.File // the same file, opened after its rename, to check that it stays in place
	metrics *metrics.Disk

	salt    uint32
	records uint64
	end     int64 // of the durable frames
	size    int64
	group   format.FrameWriter // the records for the next write
}

// createFile durably creates the journal of a directory with frames, or replaces it atomically.
func createFile(fsys vfs.FS, root string, m *metrics.Disk, frames []Frame) (*file, error) {
	path := pathIn(root)
	created, err := fsutil.CreateNew(fsys, path+newSuffix)
	if err != nil {
		return nil, err
	}
	f := &file{File: created, metrics: m, salt: progress.NewSalt()}
	err = f.fill(frames)
	if err == nil {
		err = fsys.Rename(path+newSuffix, path)
	}
	if err == nil {
		err = vfs.SyncDir(fsys, root)
	}
	if err == nil {
		f.byName, err = fsys.Open(path)
	}
	if err != nil {
		fsutil.CloseQuietly(created)
		_ = fsys.Remove(path + newSuffix) // the next checkpoint retries
		return nil, err
	}
	return f, nil
}

// fill writes and syncs the header and the first frames of a new file.
func (f *file) fill(frames []Frame) error {
	header := format.Header{Salt: f.salt}
	contents := header.Encode()
	for i := range frames {
		f.group.Reset()
		f.add(&frames[i])
		contents = append(contents, f.group.Finish(f.salt, int64(len(contents)), 0)...)
	}
	if len(frames) > 0 { // corruption of the last frame would pass for a torn tail
		f.group.Reset()
		contents = append(contents, f.group.Finish(f.salt, int64(len(contents)), 0)...)
	}
	f.group.Reset()
	if err := f.write(contents); err != nil {
		return err
	}
	f.end = int64(len(contents))
	f.size = f.end
	return f.sync()
}

// add adds a frame to the next commit.
func (f *file) add(frame *Frame) {
	f.records++
	record := frame.record(f.records)
	f.group.Record(&record)
}

// commit makes the added frames durable. After an error the file takes no more frames, and inDoubt
// reports whether they could reappear after a crash.
func (f *file) commit() (inDoubt bool, err error) {
	defer f.group.Reset()
	group := f.group.Finish(f.salt, f.end, 0)
	end := f.end + int64(len(group))
	if err := f.preallocate(end); err != nil {
		return false, err
	}
	if err := f.write(group); err != nil {
		isComplete := f.mayEndWith(group)
		return f.rollBack() != nil && isComplete, err
	}
	err = f.sync()
	if err == nil {
		err = f.checkInPlace()
	}
	if err != nil {
		return f.rollBack() != nil, err
	}
	f.end = end
	return false, nil
}

// mayEndWith reports whether the file can hold a whole group, although its write has failed. That is
// so if the unwritten bytes equal the preallocated zeros. A failed write does not tell reliably how
// much it has stored.
func (f *file) mayEndWith(group []byte) bool {
	stored := make([]byte, len(group))
	n, _ := f.ReadAt(stored, f.end)
	return n < len(group) || bytes.Equal(stored, group)
}

// preallocate extends the file beyond an offset, unless it is long enough. A small file doubles.
func (f *file) preallocate(end int64) (err error) {
	if end+crypt.MinBlank <= f.size { // in an encrypted file, fewer zeros would read as a torn tail
		return nil
	}
	size := end + min(end, allocationStep)
	if allocator, ok := f.File.(vfs.Allocator); ok {
		err = allocator.Allocate(f.size, size)
	} else {
		_, err = f.WriteAt(make([]byte, size-f.size), f.size)
	}
	if err == nil {
		f.size = size
	}
	return err
}

func (f *file) write(p []byte) error {
	n, err := f.WriteAt(p, f.end)
	f.metrics.BytesWritten.Add(uint64(n))
	return err
}

func (f *file) sync() error { return f.metrics.Fsync(f.File.Sync) }

// checkInPlace returns an error if the file was removed or replaced. A failed check proves nothing.
func (f *file) checkInPlace() error {
	if p, ok := f.byName.(vfs.Parker); ok {
		if err := p.Check(); errors.Is(err, vfs.ErrMoved) {
			return err
		}
	}
	return nil
}

// rollBack durably removes the bytes of a failed commit.
func (f *file) rollBack() error {
	if err := f.Truncate(f.end); err != nil {
		return err
	}
	f.size = f.end
	return f.sync()
}

func (f *file) close() {
	fsutil.CloseQuietly(f.File)
	fsutil.CloseQuietly(f.byName)
}
