package filestore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// The marker file identifies a directory of buckets, and is also the lock file. Removing it does
// not admit a second writer, because a directory without a marker cannot be opened.

// markerPath returns the path of the marker of a directory.
func markerPath(dir string) string { return filepath.Join(dir, format.MarkerName) }

// claim locks a directory of buckets for writing. It initializes an empty or missing directory.
func (d *disk) claim(dir string) error {
	fsys := withGroup(d.fsys, dir)
	d.opts.FS = fsys
	if l, ok := fsys.(vfs.Limiter); ok { // half of a segment can be its index
		d.opts.SegmentSize = max(min(d.opts.SegmentSize, l.MaxFile()/2), MinSegmentSize)
	}
	err := checkMarker(fsys, dir)
	if errors.Is(err, errEmpty) || errors.Is(err, fs.ErrNotExist) {
		err = makeDirs(fsys, dir)
	}
	if err != nil {
		return err
	}
	lock, err := lockDir(dir, d.opts)
	if err != nil {
		return err
	}
	// Check again: the process that had the lock may have been killed during a Restore.
	if err = checkMarker(fsys, dir); errors.Is(err, errEmpty) {
		if lock, err = newMarker(dir, d.opts, lock); lock == nil {
			return err
		}
	}
	if err == nil {
		d.lock = newClaim(fsys, dir, lock)
		d.fsys = claimedFS{fsys, d.lock}
		d.reserve = newReserve(d.fsys, dir, d.opts)
		err = d.lock.begin(d.reserve)
	}
	if err != nil {
		return errors.Join(err, lock.Close())
	}
	admitGroup(fsys, dir)
	return nil
}

// lockDir locks the marker, and creates it if necessary. It gives up after LockTimeout, unless others
// have opened the directory in the meantime: that changes the text of the marker.
func lockDir(dir string, opts *Options) (io.Closer, error) {
	name := markerPath(dir)
	began := time.Now()
	since, holder := began, []byte(nil)
	for {
		lock, err := lockMarker(opts.FS, name)
		if err == nil {
			return lock, nil
		}
		if errors.Is(err, syscall.EROFS) {
			return nil, fmt.Errorf("lock %s: %w: it can only be opened for reading", dir, err)
		}
		if !errors.Is(err, vfs.ErrLocked) {
			return nil, fmt.Errorf("lock %s: %w", dir, err)
		}
		late := time.Since(since) >= opts.LockTimeout
		if late || holder == nil {
			text, _ := readMarker(opts.FS, dir) // only for the message, and to compare
			if late && (holder == nil || bytes.Equal(text, holder)) {
				return nil, lockedError(dir, text)
			}
			if late {
				since = time.Now()
			}
			holder = text
		}
		// Those that have waited for longer try more often, so they get the lock earlier.
		pause := max(25*time.Millisecond-time.Since(began)/100, 8*time.Millisecond)
		time.Sleep(min(pause, opts.LockTimeout-time.Since(since)))
	}
}

// lockMarker locks the marker, or a separate file where nobody can access a locked one. Then it holds
// the lock of the marker for a moment, because another system may access the same directory.
func lockMarker(fsys vfs.FS, name string) (io.Closer, error) {
	lock, err := fsys.Lock(name)
	if err != nil {
		return nil, err
	}
	denied, err := deniesLocked(fsys, name, lock)
	if err == nil && !denied {
		return lock, nil
	}
	var separate io.Closer
	if err == nil {
		separate, err = fsys.Lock(name + lockSuffix)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if err := lock.Close(); err != nil {
		return nil, errors.Join(err, separate.Close())
	}
	return separate, nil
}

// deniesLocked reports whether the system denies access to a locked file. Windows does, and SMB mounts
// of Linux.
func deniesLocked(fsys vfs.FS, name string, lock io.Closer) (bool, error) {
	if l, ok := lock.(vfs.MandatoryLock); ok && l.Mandatory() {
		return true, nil
	}
	f, err := fsys.Open(name)
	if err != nil {
		return false, err
	}
	_, err = f.ReadAt(make([]byte, 1), 0) // later reads return other errors again
	return isLocked(err), f.Close()
}

// lockSuffix is the suffix of the separate file.
const lockSuffix = ".lock"

// errLockViolation is the error of Windows for reading a locked file. SMB mounts return EACCES.
const errLockViolation = syscall.Errno(33)

// isLocked reports whether reading a file failed because it is locked.
func isLocked(err error) bool {
	return errors.Is(err, fs.ErrPermission) || runtime.GOOS == "windows" && errors.Is(err, errLockViolation)
}

// readMarker returns the text of the marker. It waits for the end of a concurrent lockMarker.
func readMarker(fsys vfs.FS, dir string) ([]byte, error) {
	for try := 0; ; try++ {
		text, err := readFile(fsys, markerPath(dir), maxMarker)
		if !isLocked(err) || try == 10 {
			return text, err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// maxMarker is the greatest size of a marker.
const maxMarker = 1 << 12

// errEmpty is the error of checkMarker for a directory that Open can initialize.
var errEmpty = errors.New("empty")

// checkMarker returns an error if a directory has no valid marker. The marker is empty during
// Restore and Repair.
func checkMarker(fsys vfs.FS, dir string) error {
	name := markerPath(dir)
	text, err := readMarker(fsys, dir)
	if err == nil {
		err = format.CheckMarker(name, text)
	}
	if err == nil || errors.Is(err, store.ErrFormatVersion) {
		return err
	}
	names, listErr := list(fsys, dir)
	if listErr != nil {
		return listErr
	}
	// The marker is complete before anything else is written.
	other := slices.IndexFunc(names, func(name string) bool { return !ignored(name) && name != format.MarkerName })
	if other < 0 {
		return fmt.Errorf("%w: %s is %w", store.ErrNoDatabase, dir, errEmpty)
	}
	if errors.Is(err, fs.ErrNotExist) {
		hint := fmt.Sprintf("has %.100q, but no file %s: use an empty directory", names[other], format.MarkerName)
		if slices.ContainsFunc(names, func(name string) bool { _, ok := format.DirNumber(name); return ok }) {
			hint = fmt.Sprintf("has no file %s, but it has buckets: repair copies them to a new directory", format.MarkerName)
		}
		return fmt.Errorf("%w: %s %s", store.ErrNoDatabase, dir, hint)
	}
	if errors.Is(err, store.ErrCorrupt) && text != nil && len(text) == 0 {
		return fmt.Errorf("%w: file %s of %s is empty; was a restore or repair interrupted?", store.ErrNoDatabase, format.MarkerName, dir)
	}
	return err
}

// ignored reports whether an empty directory can have a file of this name. File systems and tools
// add such files everywhere.
func ignored(name string) bool {
	return strings.HasPrefix(name, ".") || name == format.MarkerName+lockSuffix || slices.Contains(addedBySystems, strings.ToLower(name))
}

// addedBySystems are the names of files that systems add, in lower case: Linux, Windows and NAS devices.
var addedBySystems = []string{
	"lost+found", "aquota.user", "aquota.group", "quota.user", "quota.group",
	"system volume information", "$recycle.bin", "thumbs.db", "desktop.ini", "@eadir", "#recycle",
}

// newMarker gives a locked directory a complete marker. It creates a new file, because blocks of the
// old one may be lost: see package vfs. newMarker returns the lock of the new one instead of the old
// lock. It returns nil if another process was faster.
func newMarker(dir string, opts *Options, old io.Closer) (io.Closer, error) {
	temp := filepath.Join(dir, "."+format.MarkerName+tempSuffix)
	if err := replaceFile(opts.FS, markerPath(dir), temp, format.Marker(0), nil); err != nil {
		return old, err
	}
	if err := old.Close(); err != nil {
		return nil, err
	}
	lock, err := lockDir(dir, opts)
	if err != nil {
		return nil, err
	}
	return lock, settle(opts.FS, dir)
}
