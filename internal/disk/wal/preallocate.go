package wal

import (
	"math"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// The active segment is preallocated with zeros, in steps. A sync is much faster if the length of
// the file has not changed, and a mapping can be written only within the file.
const allocationStep = 1 << 19

// allocationStopped is the value of segment.allocated after an error, such as a full disk. The
// segment then does without preallocation, and writeIndex truncates the file.
const allocationStopped = math.MaxInt64

var zeros [allocationStep]byte

// needsPreallocation reports whether frames that end at an offset outgrow the preallocated space.
func (s *segment) needsPreallocation(end int64) bool {
	return s.preallocates && end+s.writes.minPadding() > s.allocated
}

// preallocate extends the file, whose frames reach up to end. A small file doubles.
func (s *segment) preallocate(end int64) {
	from, to := end, end+min(end, allocationStep)
	if s.writes.minPadding() > 0 { // some of the previous zeros can be left
		from = max(from, s.fileSize.Load())
	}
	if s.extend(from, to) == nil {
		s.allocated = to
	}
}

// claimSpace extends the file before a frame is written, if a failed write would make a copy of the
// segment necessary. A full disk then usually fails this call, and not the write.
func (s *segment) claimSpace(end int64) error {
	if !s.writes.failureNeedsCopy() || end <= s.fileSize.Load() {
		return nil
	}
	if err := s.extend(s.fileSize.Load(), end); fsutil.IsFull(err) {
		return err
	}
	return nil // the write can still succeed
}

// extend adds zeros to the file, whose length is from. After an error, preallocation stops.
func (s *segment) extend(from, to int64) (err error) {
	if f, ok := s.file.(vfs.Allocator); ok {
		err = f.Allocate(from, to)
	} else {
		_, err = s.file.WriteAt(zeros[:to-from], from)
	}
	if err == nil {
		s.setFileSize(to)
		return nil
	}
	if size, err := s.file.Size(); err == nil {
		s.setFileSize(size)
	}
	s.allocated = allocationStopped
	return err
}
