package dirlock

import (
	"errors"
	"io"
	"io/fs"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// sidecarSuffix names the file that carries the lock where locks are mandatory, so that the lock
// file itself stays readable.
const sidecarSuffix = ".lock"

// A sidecarLock is the lock of such a file.
type sidecarLock struct {
	lock    io.Closer
	fsys    vfs.FS
	name    string
	isNew   bool // locking has created the file
	removes bool // Close removes the file
}

func lockSidecar(fsys vfs.FS, name string) (*sidecarLock, error) {
	_, sizeErr := fsutil.FileSize(fsys, name)
	lock, err := fsys.Lock(name)
	if err != nil {
		return nil, err
	}
	return &sidecarLock{lock: lock, fsys: fsys, name: name, isNew: errors.Is(sizeErr, fs.ErrNotExist)}, nil
}

// removeSidecarOnClose makes a result of tryLock remove its sidecar file, if it has one.
func removeSidecarOnClose(lock io.Closer) {
	if sidecar, ok := lock.(*sidecarLock); ok {
		sidecar.removes = true
	}
}

// Held implements vfs.HeldLock.
func (s *sidecarLock) Held() (bool, error) {
	if lock, ok := s.lock.(vfs.HeldLock); ok {
		return lock.Held()
	}
	return true, nil
}

// Close removes the file while it is still locked, so that it cannot remove the lock of another
// process. Windows does not remove an open file, so there it is safe to do that afterwards.
func (s *sidecarLock) Close() error {
	if !s.removes {
		return s.lock.Close()
	}
	removeErr := s.fsys.Remove(s.name)
	closeErr := s.lock.Close()
	if removeErr != nil {
		_ = s.fsys.Remove(s.name) // it fails if another process has opened the file
	}
	return closeErr
}
