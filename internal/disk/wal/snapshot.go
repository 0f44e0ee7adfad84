package wal

import (
	"cmp"
	"io"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A Snapshot is the published state of a log at one moment, as a manifest and its files. The files
// stay readable until Release, even if they are compacted or the log is closed.
type Snapshot struct {
	Manifest format.Manifest
	Files    []SnapshotFile
	work     *gate
}

// A SnapshotFile is the part of a segment that belongs to a snapshot.
type SnapshotFile struct {
	seg  *segment
	end  int64 // of the frames
	size int64
}

// NewSnapshotFile returns the first bytes of a segment that no log has open. Its snapshot is not released.
func NewSnapshotFile(path string, f vfs.File, listed format.Segment, size int64) SnapshotFile {
	seg := &segment{name: path, file: f}
	seg.Number, seg.Salt = listed.Number, listed.Salt
	return SnapshotFile{seg: seg, end: cmp.Or(listed.Index, size), size: size}
}

// Snapshot returns the published state, or nil if the log is closed.
func (l *Log) Snapshot() *Snapshot {
	l.directory.mu.Lock()
	defer l.directory.mu.Unlock()
	l.set.mu.Lock()
	defer l.set.mu.Unlock()
	if l.work.isClosed() {
		return nil
	}
	s := &Snapshot{Manifest: *l.manifest, work: l.work}
	for _, seg := range l.set.all() {
		file := SnapshotFile{seg: seg, end: seg.end, size: seg.size}
		if seg == l.set.frozen { // its index is not in the file
			file.size = seg.end
		}
		seg.ref()
		s.Files = append(s.Files, file)
	}
	return s
}

// Release releases the files.
func (s *Snapshot) Release() {
	open := s.work.enter()
	if open {
		defer s.work.leave()
	}
	for _, f := range s.Files {
		if !open {
			f.seg.obsolete.Store(false) // the next writer may have reused the name
		}
		f.seg.unrefQuietly()
	}
}

// Number returns the number of the segment.
func (f *SnapshotFile) Number() uint64 { return f.seg.Number }

// Path returns the path of the file.
func (f *SnapshotFile) Path() string { return f.seg.name }

// Contents returns a reader of the bytes that belong to the snapshot.
func (f *SnapshotFile) Contents() *io.SectionReader {
	return io.NewSectionReader(f.seg.file, 0, f.size)
}
