package wal

import (
	"math"

	"github.com/revkv/kv/internal/disk/crypt"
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
	if s.encrypted { // fewer zeros would read as a torn tail
		end += crypt.MinBlank
	}
	return s.preallocates && end > s.allocated
}

// preallocate extends the file, whose length is end. A small file doubles.
func (s *segment) preallocate(end int64) {
	n := min(end, allocationStep)
	var err error
	if f, ok := s.file.(vfs.Allocator); ok {
		err = f.Allocate(end, end+n)
	} else {
		_, err = s.file.WriteAt(zeros[:n], end)
	}
	if err == nil {
		s.setFileSize(end + n)
		s.allocated = end + n
		return
	}
	if size, err := s.file.Size(); err == nil {
		s.setFileSize(size)
	}
	s.allocated = allocationStopped
}
