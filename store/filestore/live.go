package filestore

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A Live has the buckets of a directory that another process writes to, as they are at each call. It takes no lock
// and changes nothing. It reads a bucket when that is opened, and nothing of the others.
type Live struct {
	disk
	dir      string
	notifier atomic.Pointer[notifier]
}

// A notifier waits for changes of files: Read returns when there are some.
type notifier struct{ *os.File }

// Notify returns a function that waits until the writer has told something, or returns an error after Close. The writer
// tells at least the first write after a pause of TellInterval. If the system cannot wait for it, the result is nil.
func (v *Live) Notify() (wait func() error) {
	if _, ok := v.fsys.(vfs.OS); !ok {
		return nil
	}
	n, err := newNotifier()
	if err != nil {
		return nil
	}
	v.notifier.Store(n) // first: a Tail adds the file if that is created later
	if err := n.add(v.path(progressName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		_ = n.Close()
		return nil
	}
	return func() error {
		_, err := n.Read(make([]byte, 1<<12))
		return err
	}
}

// OpenLive opens a directory for reading its present state at any time. The logs of its buckets are Tails.
func OpenLive(dir string, opts Options) (*Live, error) {
	opts.ReadOnly = true
	d, dir, err := openDisk(dir, opts)
	if err != nil {
		return nil, err
	}
	return &Live{disk: d, dir: dir}, checkMarker(d.fsys, dir)
}

// path returns the path of a file next to the marker.
func (v *Live) path(name string) string { return filepath.Join(v.dir, name) }

// Snapshot opens the present state of all buckets.
func (v *Live) Snapshot() (*Backend, error) { return Open(v.dir, *v.opts) }

// Buckets returns the buckets whose names begin with a prefix, and perhaps others. It does not read the rest.
func (v *Live) Buckets(prefix string) (buckets []store.Bucket, err error) {
	err = v.each(prefix, func(_ string, m *format.Manifest) {
		buckets = append(buckets, store.Bucket{Name: m.Bucket, Config: m.Config})
	})
	return buckets, err
}

// each calls found with the directory and the manifest of these buckets.
func (v *Live) each(prefix string, found func(dir string, m *format.Manifest)) error {
	dirs, err := bucketDirs(v.fsys, v.dir)
	for _, dir := range dirs {
		if !strings.HasPrefix(filepath.Base(dir), format.DirName(dirNumber(dir), prefix)) {
			continue
		}
		if m, err := readManifest(v.fsys, dir); err == nil {
			found(dir, m)
		} else if !isDeleted(err) {
			return err
		}
	}
	return err
}

// isDeleted reports whether readManifest has failed because the bucket was deleted. Windows lists its segments until readers have
// closed them.
func isDeleted(err error) bool {
	return errors.Is(err, store.ErrNotFound) || runtime.GOOS == "windows" && errors.Is(err, fs.ErrNotExist)
}

// Open opens the log of a bucket. If there is none, the error matches store.ErrNotFound.
func (v *Live) Open(name string) (*Tail, error) {
	var dir string
	err := v.each(name, func(d string, m *format.Manifest) {
		if m.Bucket == name {
			dir = d
		}
	})
	if err != nil || dir == "" {
		return nil, cmp.Or(err, store.ErrNotFound)
	}
	t := &Tail{log: v.newLog(dir, &format.Manifest{}), live: v}
	if err := withManifest(t.fsys, dir, func(*format.Manifest) error { return t.look(nil, 0) }); err != nil {
		if _, again := readManifest(t.fsys, dir); isDeleted(again) {
			err = store.ErrNotFound
		}
		return nil, err
	}
	return t, nil
}

// hasWriter reports whether a process has a directory open for writing.
func (v *Live) hasWriter() bool {
	marker := markerPath(v.dir)
	if p, ok := v.fsys.(vfs.Prober); ok {
		return p.IsLocked(marker+lockSuffix) || p.IsLocked(marker)
	}
	lock, err := lockMarker(v.fsys, marker)
	if err == nil {
		_ = lock.Close() // nothing was written
	}
	return errors.Is(err, vfs.ErrLocked)
}

// Close ends Notify. Logs are closed by their owners.
func (v *Live) Close() error {
	if n := v.notifier.Load(); n != nil {
		return n.Close()
	}
	return nil
}
