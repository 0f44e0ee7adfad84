package dirlock

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// FencedFS returns a file system that checks the lock before it changes a directory entry.
// Otherwise a writer that has lost its directory could remove or replace files of the new owner.
func (l *Lock) FencedFS() vfs.FS { return fencedFS{l.fsys, l} }

type fencedFS struct {
	vfs.FS
	lock *Lock
}

// MakeDir implements vfs.FS.
func (f fencedFS) MakeDir(dir string) error {
	if err := f.lock.checkIdentity(); err != nil {
		return err
	}
	return explainMissing(f.FS.MakeDir(dir))
}

// Create implements vfs.FS.
func (f fencedFS) Create(name string) (vfs.File, error) {
	if err := f.lock.checkIdentity(); err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name)
	return file, explainMissing(err)
}

// Rename implements vfs.FS.
func (f fencedFS) Rename(from, to string) error {
	if err := f.lock.checkIdentity(); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}

// Remove implements vfs.FS.
func (f fencedFS) Remove(name string) error {
	if err := f.lock.checkIdentity(); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

// explainMissing adds store.ErrDirectoryLost to an error that matches fs.ErrNotExist. The error is
// not fatal: nothing was written, so writes continue if the directory reappears.
func explainMissing(err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w: %w", store.ErrDirectoryLost, err)
}
