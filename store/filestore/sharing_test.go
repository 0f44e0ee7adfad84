package filestore_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A mandatoryFS lets nobody read or write a locked file, like Windows and SMB mounts of Linux.
type mandatoryFS struct {
	vfs.OS
	locked *sync.Map // names
}

type mandatoryLock struct {
	io.Closer
	unlock func()
}

func (l mandatoryLock) Close() error {
	l.unlock()
	return l.Closer.Close()
}

type mandatoryFile struct {
	vfs.File
	fsys mandatoryFS
	name string
}

func (m mandatoryFS) Lock(name string) (io.Closer, error) {
	l, err := m.OS.Lock(name)
	if err != nil {
		return nil, err
	}
	m.locked.Store(name, nil)
	return mandatoryLock{l, func() { m.locked.Delete(name) }}, nil
}

func (m mandatoryFS) Open(name string) (vfs.File, error) {
	f, err := m.OS.Open(name)
	return mandatoryFile{f, m, name}, err
}

func (m mandatoryFS) OpenWrite(name string) (vfs.File, error) {
	f, err := m.OS.OpenWrite(name)
	return mandatoryFile{f, m, name}, err
}

func (f mandatoryFile) ReadAt(p []byte, off int64) (int, error) {
	if _, locked := f.fsys.locked.Load(f.name); locked {
		return 0, &os.PathError{Op: "read", Path: f.name, Err: syscall.EACCES}
	}
	return f.File.ReadAt(p, off)
}

func (f mandatoryFile) WriteAt(p []byte, off int64) (int, error) {
	if _, locked := f.fsys.locked.Load(f.name); locked {
		return 0, &os.PathError{Op: "write", Path: f.name, Err: syscall.EACCES}
	}
	return f.File.WriteAt(p, off)
}

// A directory can be used where nobody can read a locked file: it is locked for writers, readable
// during writes, and the error names the process.
func TestMandatoryLocks(t *testing.T) {
	opts := filestore.Options{FS: mandatoryFS{locked: &sync.Map{}}}
	b := newBucket(t, opts)
	archive := backup(t, b.backend)
	for range 2 {
		b.put(10)
		_, err := filestore.Open(b.dir, opts)
		require.ErrorIs(t, err, store.ErrLocked)
		var locked *store.LockedError
		require.ErrorAs(t, err, &locked)
		require.Equal(t, os.Getpid(), locked.PID)
		readOnly := opts
		readOnly.ReadOnly = true
		require.NoError(t, open(t, b.dir, readOnly).Close())
		b.reopen()
	}
	dir := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, filestore.Restore(t.Context(), bytes.NewReader(archive), dir, filestore.ToolOptions{FS: opts.FS}))
	require.NoError(t, open(t, dir, opts).Close())
}

// A keepingFS also refuses to remove a locked file, like Windows.
type keepingFS struct{ mandatoryFS }

func (k keepingFS) Remove(name string) error {
	if _, locked := k.locked.Load(name); locked {
		return &os.PathError{Op: "remove", Path: name, Err: syscall.EACCES}
	}
	return k.mandatoryFS.Remove(name)
}

// A bucketlessFS cannot create the directory of a bucket.
type bucketlessFS struct{ vfs.FS }

func (bucketlessFS) MakeDir(dir string) error {
	return &os.PathError{Op: "mkdir", Path: dir, Err: syscall.EIO}
}

func TestFailedToolsLeaveNoMandatoryLock(t *testing.T) {
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	b.put(10)
	archive := backup(t, b.backend)
	require.NoError(t, b.backend.Close())
	before := files(t, b.dir)
	mandatory := mandatoryFS{locked: &sync.Map{}}
	for _, fsys := range []vfs.FS{mandatory, keepingFS{mandatory}} {
		dir, opts := t.TempDir(), filestore.ToolOptions{FS: bucketlessFS{fsys}}
		empty := files(t, dir)
		require.ErrorIs(t, filestore.Restore(t.Context(), bytes.NewReader(archive), dir, opts), syscall.EIO)
		require.Equal(t, empty, files(t, dir))

		_, err := filestore.Repair(t.Context(), b.dir, dir, opts)
		require.ErrorIs(t, err, syscall.EIO)
		require.Equal(t, empty, files(t, dir))
		require.Equal(t, before, files(t, b.dir))
	}
}
