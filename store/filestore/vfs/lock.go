package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/gofrs/flock"
)

var (
	_ HeldLock      = heldLock{}
	_ MandatoryLock = heldLock{}
)

// Lock implements FS.
func (o OS) Lock(name string) (io.Closer, error) {
	name = strings.Clone(name) // the lock keeps it
	if err := checkType(name, 0); errors.Is(err, fs.ErrNotExist) {
		f, err := o.open(name, os.O_RDWR|os.O_CREATE)
		if err != nil {
			return nil, err
		}
		_ = f.Close() // a failed close loses no data
	} else if err != nil {
		return nil, err
	}
	occupyStandardStreams()
	lock := flock.New(name, flock.SetFlag(os.O_CREATE|os.O_RDWR), flock.SetPermissions(0o600))
	if err := o.lockExclusive(lock); err != nil {
		return nil, err
	}
	// The previous holder may have removed the file, and another process can lock a new one.
	l := heldLock{lock, name}
	if held, err := l.Held(); err != nil || !held {
		return nil, errors.Join(ErrLocked, err, lock.Close())
	}
	return l, nil
}

// lockExclusive takes a lock. It waits for about a second while only probes hold shared locks.
func (o OS) lockExclusive(lock *flock.Flock) error {
	for backoff := time.Millisecond; ; backoff *= 2 {
		held, err := lock.TryLock()
		if held || err != nil {
			return err
		}
		if backoff >= time.Second || o.IsLocked(lock.Path()) {
			return ErrLocked
		}
		time.Sleep(backoff)
	}
}

// A Prober is an FS that can tell whether a file is locked, without write access to it. It is
// optional.
type Prober interface {
	// IsLocked reports whether Lock may have locked a file. If it cannot tell, it returns true. It
	// does not make a concurrent Lock fail.
	IsLocked(name string) bool
}

// A LockProber is like a Prober, but returns an error if it cannot tell. It is optional, and takes
// precedence over Prober.
type LockProber interface {
	// ProbeLock reports whether Lock has locked a file. For a missing file, the error matches
	// fs.ErrNotExist. It does not make a concurrent Lock fail.
	ProbeLock(name string) (locked bool, err error)
}

// IsLocked implements Prober.
func (o OS) IsLocked(name string) bool {
	locked, err := o.ProbeLock(name)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return locked
}

// ProbeLock implements LockProber. It briefly holds a shared lock.
func (OS) ProbeLock(name string) (locked bool, err error) {
	if err := checkType(name, 0); err != nil {
		return false, err
	}
	lock := flock.New(name, flock.SetFlag(os.O_RDONLY))
	defer lock.Close()
	shared, err := lock.TryRLock()
	if err != nil {
		return false, err
	}
	return !shared, nil
}

// A HeldLock is the result of Lock that can tell whether the locked file still has its name. The
// locks of OS are HeldLocks. The interface is optional.
type HeldLock interface {
	io.Closer
	// Held reports whether the name still belongs to the locked file. If not, the file was removed
	// or replaced, and another process can lock the name.
	Held() (bool, error)
}

// A heldLock is a lock of OS.
type heldLock struct {
	*flock.Flock
	name string
}

// Held implements HeldLock.
func (l heldLock) Held() (bool, error) {
	locked, err := l.Stat()
	if err != nil {
		return false, err
	}
	now, err := os.Lstat(l.name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(locked, now), err
}

// A MandatoryLock is the result of Lock that can tell whether the system denies access to the
// locked file. Some file systems reveal that only when the file is read. The locks of OS are
// MandatoryLocks. The interface is optional.
type MandatoryLock interface {
	io.Closer
	// Mandatory reports whether the file certainly cannot be read or written during the lock.
	Mandatory() bool
}

// Mandatory implements MandatoryLock.
func (heldLock) Mandatory() bool { return runtime.GOOS == "windows" }
