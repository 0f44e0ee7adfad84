package page

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/place"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

const (
	// holdFactor is how much longer than opening a directory takes it stays locked after a write. A small one
	// is free for other programs at once. In a large one, several edits open it only once.
	holdFactor = 10
	// writePatience is how long a write waits for another program to unlock the directory.
	writePatience = time.Second
)

// A directory is a Source that other programs can write at any time. It follows them, and a write locks the directory
// for a moment.
type directory struct {
	dir string
	db  *kv.DB // for reading

	writing sync.Mutex    // guards what follows, and is held during a write
	writer  *kv.DB        // nil if the directory is not locked
	took    time.Duration // to open it
	release *time.Timer   // closes it
}

// OpenDirectory returns the buckets in a directory.
func OpenDirectory(dir string) (Source, error) {
	db, err := kv.OpenReadOnly(dir, kv.Live())
	return &directory{dir: dir, db: db}, err
}

func (d *directory) Name() string { return d.dir }

func (d *directory) Close() error { return errors.Join(d.unlock(), d.db.Close()) }

// Locked tries the lock for a moment.
func (d *directory) Locked() error {
	d.writing.Lock()
	defer d.writing.Unlock()
	if d.writer != nil {
		return nil
	}
	lock, err := vfs.OS{}.Lock(filepath.Join(d.dir, format.MarkerName))
	if errors.Is(err, vfs.ErrLocked) {
		return kv.ErrLocked
	}
	if err != nil {
		return err
	}
	return lock.Close()
}

func (d *directory) Buckets(ctx context.Context) ([]kv.Status, error) { return d.db.Buckets(ctx) }

func (d *directory) Read(ctx context.Context, name string) (*kv.Bucket, error) {
	return d.db.Bucket(ctx, name)
}

func (d *directory) IsCheap(*kv.Status) bool { return true }

func (d *directory) Write(f func(place.Place) error) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	if err := d.lock(); err != nil {
		return err
	}
	return f(place.Directory(d.writer))
}

// lock opens the directory for writing for a while. d.writing is held.
func (d *directory) lock() error {
	if d.writer != nil {
		d.release.Reset(holdFactor * d.took)
		return nil
	}
	began := time.Now()
	db, err := kv.Open(d.dir, kv.LockTimeout(writePatience))
	if err != nil {
		return err
	}
	d.writer, d.took = db, time.Since(began)
	d.release = time.AfterFunc(holdFactor*d.took, func() { _ = d.unlock() }) // its writes have returned, so an error does not matter
	return nil
}

// unlock ends lock.
func (d *directory) unlock() error {
	d.writing.Lock()
	defer d.writing.Unlock()
	if d.writer == nil {
		return nil
	}
	d.release.Stop()
	db := d.writer
	d.writer = nil
	return db.Close()
}
