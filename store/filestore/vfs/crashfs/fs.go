package crashfs

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/revkv/kv/store/filestore/vfs"
)

// An FS is a file system in memory. Paths use the separators of the operating system; "db/log" and
// "/db/log" are the same file. All methods can be called concurrently.
type FS struct {
	mu    sync.Mutex // guards all other fields and the nodes; not held during a function of Before
	names names
	open  map[io.Closer]string // open files and locks, with their names
	controls
}

var (
	_ vfs.FS    = (*FS)(nil)
	_ vfs.Sizer = (*FS)(nil)
)

// New returns a file system with an empty root directory.
func New() *FS {
	root := &node{dir: true}
	return newFS(names{visible: newTree(root), durable: newTree(root)})
}

// unlimited is the capacity of a file system without a limit.
const unlimited = -1

func newFS(n names) *FS {
	return &FS{names: n, open: map[io.Closer]string{}, capacity: unlimited}
}

// List implements vfs.FS.
func (d *FS) List(dir string) (list []string, err error) {
	err = d.callOrFail(Call{Kind: List, Name: dir}, func() error {
		n, err := d.dir(dir)
		if err != nil {
			return err
		}
		list = slices.Sorted(maps.Keys(d.names.visible.dirs[n]))
		return nil
	})
	return list, err
}

// MakeDir implements vfs.FS.
func (d *FS) MakeDir(dir string) error {
	return d.callOrFail(Call{Kind: MakeDir, Name: dir}, func() error {
		at, n, err := d.names.visible.find(dir)
		if err != nil {
			return err
		}
		if n != nil {
			return fs.ErrExist
		}
		if err := d.checkFileQuota(); err != nil {
			return err
		}
		d.names.move(&node{dir: true}, dirEntry{}, at)
		return nil
	})
}

// Open implements vfs.FS.
func (d *FS) Open(name string) (vfs.File, error) {
	return d.openFile(Call{Kind: Open, Name: name}, d.file)
}

// OpenWrite implements vfs.FS.
func (d *FS) OpenWrite(name string) (vfs.File, error) {
	return d.openFile(Call{Kind: OpenWrite, Name: name}, d.file)
}

// Create implements vfs.FS. It truncates an existing file like Truncate.
func (d *FS) Create(name string) (vfs.File, error) {
	return d.openFile(Call{Kind: Create, Name: name}, func(name string) (*node, error) {
		n, err := d.fileOrNew(name)
		if err != nil {
			return nil, err
		}
		n.apply(change{at: 0}) // truncate
		return n, nil
	})
}

// Rename implements vfs.FS.
func (d *FS) Rename(from, to string) error {
	return d.callOrFail(Call{Kind: Rename, Name: from, To: to}, func() error {
		t := d.names.visible
		old, n, err := t.find(from)
		if err != nil {
			return err
		}
		if n == nil {
			return fs.ErrNotExist
		}
		if free, errFull := d.freeSpace(); free < d.renameNeeds {
			return errFull
		}
		at, existing, err := t.find(to)
		switch {
		case err != nil:
			return err
		case existing != nil && existing.dir:
			return fs.ErrExist
		case existing != nil && n.dir:
			return syscall.ENOTDIR
		case t.under(n)[at.dir]:
			return fs.ErrInvalid
		}
		d.names.move(n, old, at)
		return nil
	})
}

// Remove implements vfs.FS.
func (d *FS) Remove(name string) error {
	return d.callOrFail(Call{Kind: Remove, Name: name}, func() error {
		at, n, err := d.names.visible.find(name)
		switch {
		case err != nil:
			return err
		case n == nil:
			return fs.ErrNotExist
		case at.dir == nil:
			return fs.ErrInvalid
		case len(d.names.visible.dirs[n]) > 0:
			return syscall.ENOTEMPTY
		}
		d.names.move(n, at, dirEntry{})
		return nil
	})
}

// Resolve implements vfs.FS. All paths begin at the root.
func (d *FS) Resolve(path string) (string, error) {
	return filepath.Join(split(path)...), nil
}

// OpenDir implements vfs.FS.
func (d *FS) OpenDir(dir string) (vfs.Dir, error) {
	h := &dirHandle{d: d, name: dir}
	err := d.callOrFail(Call{Kind: OpenDir, Name: dir}, func() (err error) {
		h.node, err = d.dir(dir)
		if err != nil {
			return err
		}
		d.open[h] = dir
		return nil
	})
	if err != nil {
		return nil, err
	}
	return h, nil
}

// A dirHandle is an open directory.
type dirHandle struct {
	d    *FS
	name string
	node *node
}

// Sync implements vfs.Dir. A rename between two directories becomes durable with the first sync of
// either, together with all earlier changes in both. After an error, later syncs do not make the
// changes durable, unless the directory changes again.
func (h *dirHandle) Sync() error {
	return h.d.call(Call{Kind: SyncDir, Name: h.name}, func(fault *fault) error {
		if fault != nil {
			h.d.names.failSync(h.node)
			return fault.err
		}
		h.d.names.sync(h.node)
		return nil
	})
}

// Close implements vfs.Dir. It is not counted and cannot fail.
func (h *dirHandle) Close() error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	delete(h.d.open, h)
	return nil
}

// Lock implements vfs.FS.
func (d *FS) Lock(name string) (io.Closer, error) {
	l := &lock{d: d, name: name}
	err := d.callOrFail(Call{Kind: Lock, Name: name}, func() (err error) {
		l.node, err = d.fileOrNew(name)
		switch {
		case err != nil:
			return err
		case l.node.locked:
			return vfs.ErrLocked
		}
		l.node.locked = true
		d.open[l] = name
		return nil
	})
	if err != nil {
		return nil, err
	}
	return l, nil
}

// ProbeLock implements vfs.LockProber. It is a call of the kind Lock.
func (d *FS) ProbeLock(name string) (locked bool, err error) {
	err = d.callOrFail(Call{Kind: Lock, Name: name}, func() error {
		n, err := d.file(name)
		locked = err == nil && n.locked
		return err
	})
	return locked, err
}

// A lock is a locked file.
type lock struct {
	d    *FS
	name string
	node *node // nil after Close; guarded by d.mu
}

// Held implements vfs.HeldLock. It is not counted and cannot fail.
func (l *lock) Held() (bool, error) {
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	n, err := l.d.file(l.name)
	return err == nil && n == l.node, nil
}

// Close unlocks the file. A second Close returns nil.
func (l *lock) Close() error {
	return l.d.call(Call{Kind: Unlock, Name: l.name}, func(fault *fault) error {
		if l.node != nil {
			l.node.locked = false
		}
		l.node = nil
		delete(l.d.open, l)
		if fault != nil {
			return fault.err
		}
		return nil
	})
}

// dir returns the directory of a path.
func (d *FS) dir(path string) (*node, error) {
	_, n, err := d.names.visible.find(path)
	switch {
	case err != nil:
		return nil, err
	case n == nil:
		return nil, fs.ErrNotExist
	case !n.dir:
		return nil, syscall.ENOTDIR
	}
	return n, nil
}

// file returns the file of a path.
func (d *FS) file(path string) (*node, error) {
	_, n, err := d.names.visible.find(path)
	switch {
	case err != nil:
		return nil, err
	case n == nil:
		return nil, fs.ErrNotExist
	case n.dir:
		return nil, syscall.EISDIR
	}
	return n, nil
}

// fileOrNew returns the file of a path, and creates it if necessary.
func (d *FS) fileOrNew(path string) (*node, error) {
	at, n, err := d.names.visible.find(path)
	if err != nil || n != nil {
		return d.file(path)
	}
	if err := d.checkFileQuota(); err != nil {
		return nil, err
	}
	n = &node{}
	d.names.move(n, dirEntry{}, at)
	return n, nil
}

// maxSize is the maximum length of a file, so that a wrong offset cannot exhaust memory.
const maxSize = 1 << 36

// Free implements vfs.Sizer. It is not counted. Without a capacity or a quota it is not supported.
func (d *FS) Free(string) (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.hasSpaceLimit() {
		return 0, errors.ErrUnsupported
	}
	free, _ := d.freeSpace()
	return free, nil
}

// hasSpaceLimit reports whether a capacity or a quota limits the total length of the files.
func (d *FS) hasSpaceLimit() bool { return d.capacity >= 0 || d.quota.Bytes != 0 }

// freeSpace returns how many bytes can be added to files, and the error of a call that adds more.
func (d *FS) freeSpace() (free int64, errFull error) {
	if !d.hasSpaceLimit() {
		return maxSize, syscall.ENOSPC
	}
	used := d.names.visible.size(d.names.visible.root)
	free = maxSize
	if d.capacity >= 0 {
		free = max(d.capacity-used, 0)
	}
	if d.quota.Bytes > 0 && d.quota.Bytes-used < free {
		return max(d.quota.Bytes-used, 0), syscall.EDQUOT
	}
	return free, syscall.ENOSPC
}

// checkFileQuota returns an error if the quota permits no more files.
func (d *FS) checkFileQuota() error {
	if d.quota.Files == 0 {
		return nil
	}
	n := -1 // the root does not count
	for range d.names.visible.walk() {
		n++
	}
	if n >= d.quota.Files {
		return syscall.EDQUOT
	}
	return nil
}
