package crypt

import (
	"io"
	"os"

	"github.com/revkv/kv/store/filestore/vfs"
)

// ForTemporaryDir returns a random key for a temporary directory, or nil if keys is nil. The user's
// first key may be retired, and a new directory has no key files that would say so.
func (keys *UserKeys) ForTemporaryDir() Keys {
	if keys == nil {
		return nil
	}
	return NewKeys(randomBytes(KeyLen))
}

// A Spool is a temporary file that is appended to, and read at any offset. Its key is random, and
// exists only in memory. It is not safe for concurrent writes.
type Spool struct {
	file vfs.File
	size int64
}

// NewSpool returns a spool in an empty file, which the caller closes. It is encrypted if there are
// keys.
func NewSpool(empty *os.File, keys Keys) *Spool {
	if keys == nil {
		return &Spool{file: osFile{empty}}
	}
	stream := keystream{randomKey().block(nil, forSpool)}
	return &Spool{file: &file{File: osFile{empty}, keystream: stream, writer: newWriter()}}
}

// Write appends to the spool.
func (s *Spool) Write(p []byte) (int, error) {
	n, err := s.file.WriteAt(p, s.size)
	s.size += int64(n)
	return n, err
}

// ReadAt implements io.ReaderAt.
func (s *Spool) ReadAt(p []byte, off int64) (int, error) { return s.file.ReadAt(p, off) }

// Size returns how many bytes have been written.
func (s *Spool) Size() int64 { return s.size }

// Reader returns a reader of the bytes that have been written.
func (s *Spool) Reader() *io.SectionReader { return io.NewSectionReader(s, 0, s.size) }

// Discard frees the space of a spool that is no longer used.
func (s *Spool) Discard() error { return s.file.Truncate(0) }

type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) { return f.Seek(0, io.SeekEnd) }
