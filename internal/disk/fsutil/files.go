// Package fsutil builds crash-safe operations on small files and directories from the primitives
// of package vfs, and classifies the errors of a file system. It knows nothing about logs.
package fsutil

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// TempSuffix is the suffix of a temporary file that is renamed over another file.
const TempSuffix = ".tmp"

// ReadFile returns the contents of a file. A file of more than limit bytes is corrupt.
func ReadFile(fsys vfs.FS, name string, limit int64) (data []byte, err error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		reason := fmt.Sprintf("expected at most %d bytes, found %d", limit, size)
		return nil, &store.CorruptError{File: name, Offset: limit, Reason: reason}
	}
	data = make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return data[:n], nil
}

// FileSize returns the size of a file.
func FileSize(fsys vfs.FS, name string) (int64, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return 0, err
	}
	defer CloseQuietly(f)
	return f.Size()
}

// CloseQuietly closes a file, directory or lock whose failure to close cannot lose data.
func CloseQuietly(c io.Closer) { _ = c.Close() }

// WithFile opens a file, calls use, and closes the file.
func WithFile(open func(name string) (vfs.File, error), name string, use func(vfs.File) error) error {
	f, err := open(name)
	if err != nil {
		return err
	}
	err = use(f)
	return errors.Join(err, f.Close())
}

// CreateNew creates a file after removing any old file of that name. Truncating the old file would
// not do: after a failed sync, its blocks may never become durable again (see package vfs).
func CreateNew(fsys vfs.FS, name string) (vfs.File, error) {
	if err := RemoveIfExists(fsys, name); err != nil {
		return nil, err
	}
	return fsys.Create(name)
}

// RemoveIfExists removes a file. A missing file is not an error.
func RemoveIfExists(fsys vfs.FS, name string) error {
	err := fsys.Remove(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// WriteFile creates a new file from size bytes of r and syncs it. It does not sync the directory.
func WriteFile(fsys vfs.FS, name string, r io.Reader, size int64) error {
	create := func(name string) (vfs.File, error) { return CreateNew(fsys, name) }
	return WithFile(create, name, func(f vfs.File) error {
		if _, err := io.CopyN(io.NewOffsetWriter(f, 0), r, size); err != nil {
			return err
		}
		return f.Sync()
	})
}

// ReplaceFile atomically replaces a file: it writes and syncs temp, and renames it. It does not
// sync the directory. If prerequisite is not nil, it runs concurrently with the write, and the
// rename happens only if it succeeds.
func ReplaceFile(fsys vfs.FS, name, temp string, data []byte, prerequisite func() error) error {
	write := func() error { return WriteFile(fsys, temp, bytes.NewReader(data), int64(len(data))) }
	err := Concurrently(prerequisite, write)
	if err == nil {
		err = fsys.Rename(temp, name)
	}
	if err != nil {
		_ = fsys.Remove(temp) // otherwise the next call replaces it
	}
	return err
}

// Concurrently runs two functions at the same time, so that their syncs overlap. f can be nil.
func Concurrently(f, g func() error) error {
	if f == nil {
		return g()
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	err := g()
	return errors.Join(err, <-done)
}

// Map maps a file into memory, and reports whether the file system supports that.
func Map(f vfs.File, size int64, write bool) bool {
	m, ok := f.(vfs.Mapper)
	return ok && m.Map(size, write) == nil
}

// MapReadOnly maps a file for reading and closes its descriptor, if the file system supports that.
// A process can then keep thousands of files open.
func MapReadOnly(f vfs.File, size int64) {
	Map(f, size, false)
	Detach(f)
}

// Detach closes the descriptor of a mapped file that has its final size, if that is possible.
func Detach(f vfs.File) {
	if m, ok := f.(vfs.Mapper); ok {
		_ = m.Detach() // the file keeps its descriptor
	}
}
