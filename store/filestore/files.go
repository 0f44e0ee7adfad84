package filestore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// tempSuffix is the suffix of a file that will replace another one.
const tempSuffix = ".tmp"

// readFile returns the contents of a file of at most limit bytes.
func readFile(fsys vfs.FS, name string, limit int64) (data []byte, err error) {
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
		return nil, &store.CorruptError{File: name, Offset: limit, Reason: fmt.Sprintf("expected at most %d bytes, found %d", limit, size)}
	}
	data = make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return data[:n], nil
}

// readManifest returns the manifest of a bucket. If the directory has no bucket, the error is store.ErrNotFound.
func readManifest(fsys vfs.FS, dir string) (*format.Manifest, error) {
	name := filepath.Join(dir, format.ManifestName)
	text, err := readFile(fsys, name, format.MaxManifest)
	if err != nil {
		if none, listErr := noBucket(fsys, dir); none || listErr != nil {
			return nil, cmp.Or(listErr, store.ErrNotFound)
		}
	}
	if errors.Is(err, fs.ErrNotExist) { // another process may have just created the bucket
		text, err = readFile(fsys, name, format.MaxManifest)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &store.CorruptError{File: name, Reason: "expected a manifest, found no file", Err: fs.ErrNotExist}
	}
	if err != nil {
		return nil, err
	}
	m, err := format.ParseManifest(name, text)
	if err != nil {
		return nil, err
	}
	// Without this check, swapping two manifests would hide the segments of both buckets.
	if want := format.DirName(dirNumber(dir), m.Bucket); filepath.Base(dir) != want {
		return nil, &store.CorruptError{File: name, Reason: fmt.Sprintf("expected the manifest of %s, found that of %s", filepath.Base(dir), want)}
	}
	return m, nil
}

// maxTries limits how often a reader starts again because another process has replaced a manifest.
const maxTries = 100

// withManifest calls read with the manifest of a bucket. If that fails, it tries again with a newer one: another process
// may have compacted a segment since.
func withManifest(fsys vfs.FS, dir string, read func(*format.Manifest) error) (failure error) {
	var last *format.Manifest
	for range maxTries {
		m, err := readManifest(fsys, dir)
		if err != nil || reflect.DeepEqual(m, last) {
			return cmp.Or(failure, err)
		}
		if last, failure = m, read(m); failure == nil {
			break
		}
	}
	return failure
}

// bucketDirs returns the paths in a directory that have the name of a bucket's directory.
func bucketDirs(fsys vfs.FS, dir string) (dirs []string, err error) {
	names, err := fsys.List(dir)
	for _, name := range names {
		if _, ok := format.DirNumber(name); ok {
			dirs = append(dirs, filepath.Join(dir, name))
		}
	}
	return dirs, err
}

// dirNumber returns the number of a bucket's directory.
func dirNumber(dir string) uint64 {
	number, _ := format.DirNumber(filepath.Base(dir))
	return number
}

// fileSize returns the size of a file, and whether it can be opened.
func fileSize(fsys vfs.FS, name string) (size int64, ok bool) {
	f, err := fsys.Open(name)
	if err != nil {
		return 0, false
	}
	size, _ = f.Size()
	_ = f.Close() // a failed close loses no data
	return size, true
}

// writeManifest replaces the manifest of a bucket like replaceFile, and durably. If the error matches
// store.ErrFailed, a power cut may leave the old manifest or the new one. After any other error the
// old one is in place.
func writeManifest(fsys vfs.FS, dir string, m *format.Manifest, before func() error) (err error) {
	text, err := m.Encode()
	if err != nil {
		return err
	}
	d, err := fsys.OpenDir(dir) // first, because it fails without descriptors
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }() // a failed close loses no data
	name := filepath.Join(dir, format.ManifestName)
	if err := replaceFile(fsys, name, name+tempSuffix, text, before); err != nil {
		return err
	}
	return failed(d.Sync())
}

// failed marks an error after which the contents of the disk are unknown. It matches
// store.ErrFailed.
func failed(err error) error {
	if err == nil || errors.Is(err, store.ErrFailed) {
		return err
	}
	return &failedError{err}
}

// A failedError is the result of failed.
type failedError struct{ cause error }

func (e *failedError) Error() string   { return fmt.Sprintf("%v: %v", store.ErrFailed, e.cause) }
func (e *failedError) Unwrap() []error { return []error{store.ErrFailed, e.cause} }

// undone takes the mark of failed from an error, after the change was undone.
func undone(err error) error {
	if f, ok := errors.AsType[*failedError](err); ok {
		return f.cause
	}
	return err
}

// together runs two functions concurrently, to wait for the disk only once. f can be nil.
func together(f, g func() error) error {
	if f == nil {
		return g()
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	return errors.Join(g(), <-done)
}

// createNew creates a file in place of any old one. Blocks of the old file may be lost: see package vfs.
func createNew(fsys vfs.FS, name string) (vfs.File, error) {
	if err := removeIfExists(fsys, name); err != nil {
		return nil, err
	}
	return fsys.Create(name)
}

func removeIfExists(fsys vfs.FS, name string) error {
	err := fsys.Remove(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// settle makes the names in a directory durable, whatever happened before. After a failed sync, the
// next one succeeds without writing anything, unless the directory has changed. So settle creates
// and removes a file, if that is possible. On most file systems it needs no space.
func settle(fsys vfs.FS, dir string) error {
	name := filepath.Join(dir, settleName)
	f, err := createNew(fsys, name)
	if err == nil {
		err = errors.Join(f.Close(), fsys.Remove(name))
	}
	isImpossible := func(cause error) bool { return errors.Is(err, cause) }
	if err != nil && !slices.ContainsFunc([]error{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, fs.ErrPermission}, isImpossible) {
		return err
	}
	return vfs.SyncDir(fsys, dir)
}

// settleName is the name of the file that settle creates.
const settleName = ".sync"

// list returns the names in a directory, those of this package as it writes them. Some mounts of NTFS
// show all names in lower case.
func list(fsys vfs.FS, dir string) ([]string, error) {
	names, err := fsys.List(dir)
	for _, ours := range []string{
		format.MarkerName, format.MarkerName + lockSuffix, format.ManifestName, format.ManifestName + tempSuffix, format.DeletedName,
	} {
		at := slices.Index(names, strings.ToLower(ours))
		if at < 0 || slices.Contains(names, ours) {
			continue
		}
		if _, ok := fileSize(fsys, filepath.Join(dir, ours)); ok { // otherwise it is another file
			names[at] = ours
		}
	}
	return names, err
}

// replaceFile replaces a file atomically by way of a temporary one. Its bytes are durable, its name is not. If before is
// not nil, it runs concurrently with the write, and must succeed before the replacement.
func replaceFile(fsys vfs.FS, name, temp string, data []byte, before func() error) error {
	err := together(before, func() error { return writeFile(fsys, temp, bytes.NewReader(data), int64(len(data))) })
	if err == nil {
		err = fsys.Rename(temp, name)
	}
	if err != nil {
		_ = fsys.Remove(temp) // the next call replaces it
	}
	return err
}

// withFile opens a file, calls use, and closes it.
func withFile(open func(name string) (vfs.File, error), name string, use func(vfs.File) error) error {
	f, err := open(name)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// writeFile creates a file with size bytes of a reader, in place of any old one. Its bytes are durable, its name is not.
func writeFile(fsys vfs.FS, name string, r io.Reader, size int64) error {
	create := func(name string) (vfs.File, error) { return createNew(fsys, name) }
	return withFile(create, name, func(f vfs.File) error {
		if _, err := io.CopyN(io.NewOffsetWriter(f, 0), r, size); err != nil {
			return err
		}
		return f.Sync()
	})
}

// makeDirs creates a directory and its parents durably. It also syncs an existing one, because the
// process that created it may have been killed before its sync.
func makeDirs(fsys vfs.FS, dir string) error {
	parent := filepath.Dir(dir)
	_, err := fsys.List(dir)
	if err == nil {
		if err = vfs.SyncDir(fsys, parent); errors.Is(err, fs.ErrPermission) {
			err = nil // another user manages the parent
		}
		return err
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if parent != dir {
		if err := makeDirs(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MakeDir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	err = vfs.SyncDir(fsys, parent)
	if err != nil {
		_ = fsys.Remove(dir) // unless it has files; the next sync could succeed without writing the name
	}
	return err
}
