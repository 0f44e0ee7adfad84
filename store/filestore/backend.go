// Package filestore stores buckets in a directory. The log of each bucket is a sequence of segment
// files, which compaction rewrites. FORMAT.md describes the files, and DURABILITY.md the durability
// of writes.
//
//	backend.go   the buckets of a directory: opening, creating, deleting
//	files.go     manifests, and other small files
//	marker.go    the marker and its lock
//	claim.go     which Open may write to a directory
//	access.go    who can read and write the files
//	patrol.go    files that were moved, and descriptors of idle buckets
//	full.go      what a log does on a full disk, and after a sync that found it full; reserve.go has space for that
//	log.go       the log of a bucket: reading and closing; append.go, sync.go, configure.go, attach.go
//	segment.go   a file of a log
//	rotate.go    sealing a segment and starting another one
//	recover.go   opening a log, also after a crash
//	compact.go   reclaiming the space of trimmed records; choose.go, compactor.go, trim.go, sparse.go
//	live.go      reading a directory that another process writes to; tail.go is the log of a bucket then, and
//	             progress.go tells it when to look
//	verify.go    Verify, and reports of damage
//	survey.go    reading a damaged bucket; toolfile.go
//	repair.go    copying the intact records of a damaged directory
//	backup.go    Backup and Restore; tar.go
package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/revkv/kv/internal/atonce"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A disk is what the logs of a directory share.
type disk struct {
	fsys    vfs.FS
	opts    *Options
	lock    *claim   // nil for readers, and while a copy is created; each log keeps it open during background work
	reserve *reserve // nil without a claim
}

// openDisk returns the disk and the real path of a directory, without looking into it.
func openDisk(dir string, opts Options) (d disk, path string, err error) {
	if opts, err = opts.normal(); err == nil {
		path, err = opts.FS.Resolve(dir)
	}
	return disk{fsys: opts.FS, opts: &opts}, path, err
}

// A Backend keeps buckets in a directory. Its stores are store.ValueReaders.
type Backend struct {
	disk
	dir    string
	closed atomic.Bool // set under mu

	mu     sync.Mutex // guards the fields below
	number uint64     // greatest number of a bucket directory
	logs   map[string]*log
	ready  bool  // the logs that were loaded have tried to recover
	err    error // why no more buckets can be created, or nil
}

var _ store.Backend = (*Backend)(nil)

// Open opens a directory of buckets, and creates it if necessary. If it is already open for
// writing, the error matches store.ErrLocked.
//
// Open reads the log of each bucket. If one is damaged, the error matches store.ErrCorrupt, and all
// buckets are unchanged.
func Open(dir string, opts Options) (*Backend, error) {
	d, dir, err := openDisk(dir, opts)
	if err == nil && opts.ReadOnly {
		err = checkMarker(d.fsys, dir)
	} else if err == nil {
		err = d.claim(dir)
	}
	if err != nil {
		return nil, err
	}
	b := &Backend{disk: d, dir: dir, logs: map[string]*log{}}
	if b.err = b.load(); b.err != nil { // the directory is not complete for the next opening
		return nil, errors.Join(b.err, b.Close())
	}
	if len(b.logs) > 0 {
		b.reserve.fill()
	}
	return b, nil
}

// load loads all buckets. If none is damaged, it removes the directories of deleted buckets.
func (b *Backend) load() error {
	dirs, err := bucketDirs(b.fsys, b.dir)
	if err != nil {
		return err
	}
	var deleted []string
	for _, dir := range dirs {
		if err := b.loadBucket(dir); err != nil {
			if none, _ := noBucket(b.fsys, dir); !none && err != store.ErrNotFound {
				return err
			}
			deleted = append(deleted, dir) // or its creation was interrupted
		}
	}
	for _, dir := range deleted {
		if !b.opts.ReadOnly {
			_ = removeBucket(b.fsys, dir) // the next opening tries again
		}
	}
	return nil
}

// loadBucket loads the bucket in a directory.
func (b *Backend) loadBucket(dir string) error {
	l, torn, err := b.loadLog(dir)
	if err != nil {
		return err
	}
	name := l.manifest.Bucket
	if b.logs[name] != nil {
		_ = l.releaseAll() // a failed close loses no data
		return errTwice(dir, name)
	}
	if torn != nil {
		b.opts.Log.Warn("the log ends in an incomplete write, which is ignored", "bucket", name, "file", torn.File, "offset", torn.Offset, "bytes", torn.Bytes)
	}
	b.logs[name], b.number = l, max(b.number, dirNumber(dir))
	return nil
}

// errTwice is the error for a bucket that has two directories.
func errTwice(dir, bucket string) error {
	name := filepath.Join(dir, format.ManifestName)
	return &store.CorruptError{File: name, Reason: fmt.Sprintf("expected a bucket that no other directory has, found %q; if one is a copy, move it away", bucket)}
}

// noBucket reports whether a directory is missing, has no files of a bucket, or has those of a
// deleted one.
func noBucket(fsys vfs.FS, dir string) (bool, error) {
	names, err := list(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return true, nil
	}
	isOfBucket := func(name string) bool { return format.IsSegment(name) || name == format.ManifestName }
	return slices.Contains(names, format.DeletedName) || err == nil && !slices.ContainsFunc(names, isOfBucket), err
}

// usable returns why the backend cannot be used, or nil. b.mu is held.
func (b *Backend) usable(write bool) error {
	switch {
	case b.closed.Load():
		return store.ErrClosed
	case write && b.opts.ReadOnly:
		return store.ErrReadOnly
	case write:
		return b.err
	}
	return nil
}

// Buckets implements store.Backend.
func (b *Backend) Buckets() ([]store.Bucket, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.usable(false); err != nil {
		return nil, err
	}
	var buckets []store.Bucket
	for _, name := range slices.Sorted(maps.Keys(b.logs)) {
		l := b.logs[name]
		l.changing.Lock()
		buckets = append(buckets, store.Bucket{Name: name, Config: slices.Clone(l.manifest.Config)})
		l.changing.Unlock()
	}
	return buckets, nil
}

// Create implements store.Backend. The bucket exists when its directory has a manifest.
func (b *Backend) Create(name string, config []byte) (store.Log, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.usable(true); err != nil {
		return nil, err
	}
	if b.logs[name] != nil {
		return nil, fmt.Errorf("%w: %q", store.ErrExists, name)
	}
	if b.lock != nil { // without a marker, another process can initialize the directory
		if _, err := b.lock.marker(); err != nil {
			return nil, missing(err)
		}
		if err := b.lock.checkText(); err != nil {
			return nil, err
		}
	}
	if !format.ValidName(name) {
		return nil, fmt.Errorf("filestore: a bucket cannot have the name %.300q", name)
	}
	m := &format.Manifest{Bucket: name, Config: slices.Clone(config)}
	dir, err := b.createDir(m)
	if err != nil {
		return nil, err
	}
	l := b.newLog(dir, m)
	l.durable, l.opened = true, true
	b.logs[name] = l
	l.reserve.fill()
	return l, nil
}

// createDir creates the directory of a bucket. After an error there is no bucket. It skips numbers
// that are in use.
func (b *Backend) createDir(m *format.Manifest) (dir string, err error) {
	real, err := b.fsys.Resolve(b.dir) // the directory may have moved, with a link in its place
	if err != nil {
		return "", err
	}
	parent, err := b.fsys.OpenDir(real)
	if err != nil {
		return "", err
	}
	defer func() { _ = parent.Close() }() // a failed close loses no data
	for err = fs.ErrExist; errors.Is(err, fs.ErrExist); err = b.fsys.MakeDir(dir) {
		if b.number == math.MaxInt64 {
			return "", errors.New("filestore: a bucket has the greatest number")
		}
		b.number++
		dir = filepath.Join(b.dir, format.DirName(b.number, m.Bucket))
	}
	if err != nil {
		return "", err
	}
	if err = writeManifest(b.fsys, dir, m, nil); err == nil {
		err = failed(parent.Sync())
	}
	if errors.Is(err, store.ErrFailed) {
		err = b.discard(dir, m, err)
	} else if err != nil {
		_ = removeBucket(b.fsys, dir) // a directory without a manifest is not a bucket; the next opening tries again
	}
	return dir, err
}

// discard removes the directory of a bucket that may not be durable, and returns the cause. If that fails, the next
// opening may find the bucket, so Create fails from then on.
func (b *Backend) discard(dir string, m *format.Manifest, cause error) error {
	err := removeBucket(b.fsys, dir)
	if err == nil {
		err = vfs.SyncDir(b.fsys, b.dir)
	}
	if err == nil {
		return undone(cause)
	}
	b.err = fmt.Errorf("cannot remove bucket %q again, and the next opening may find it: %w", m.Bucket, failed(err))
	return errors.Join(cause, b.err)
}

// log returns the log of a bucket, if the backend is usable. b.mu is held.
func (b *Backend) log(name string, write bool) (*log, error) {
	err := b.usable(write)
	if err == nil && b.logs[name] == nil {
		err = fmt.Errorf("%w: bucket %q", store.ErrNotFound, name)
	}
	return b.logs[name], err
}

// Open implements store.Backend.
func (b *Backend) Open(name string) (store.Log, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l, err := b.log(name, false)
	if err != nil {
		return nil, err
	}
	if !b.ready {
		b.ready = true
		// All logs are recovered at once. Those that fail, perhaps for lack of descriptors, try again alone.
		logs := slices.Collect(maps.Values(b.logs))
		atonce.Do(len(logs), func(i int) { _ = logs[i].recover(b.lock != nil && b.lock.clean) })
	}
	if l.closed.Load() {
		if l, _, err = b.loadLog(l.dir); err != nil {
			return nil, err
		}
		b.logs[name] = l
	}
	if err := l.recover(false); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	l.opened = true
	return l, nil
}

// Configure implements store.Backend.
func (b *Backend) Configure(name string, config []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	l, err := b.log(name, true)
	if err != nil {
		return err
	}
	return l.configure(func(m *format.Manifest) { m.Config = slices.Clone(config) })
}

// Delete implements store.Backend. The files are removed when the log is closed.
func (b *Backend) Delete(name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	l, err := b.log(name, true)
	if err == nil {
		err = l.delete()
	}
	if err != nil {
		return err
	}
	if l.closed.Load() {
		_ = removeBucket(b.fsys, l.dir) // the next opening tries again
	} else if !l.opened {
		_ = l.Close()
	}
	delete(b.logs, name)
	return nil
}

// Close implements store.Backend.
func (b *Backend) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed.Swap(true) {
		return nil
	}
	logs := slices.Collect(maps.Values(b.logs))
	errs := make([]error, len(logs))
	atonce.Do(len(logs), func(i int) { errs[i] = logs[i].Close() })
	if b.lock != nil {
		if b.err == nil && !slices.ContainsFunc(logs, func(l *log) bool { return !l.durable }) {
			_ = b.lock.end() // otherwise the next opening takes a little longer
		}
		errs = append(errs, b.lock.Close())
	}
	return errors.Join(errs...)
}
