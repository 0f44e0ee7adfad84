package page

import (
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/place"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A directory is a Source that other programs can write at any time. It follows them, and a write locks the directory
// for a moment.
type directory struct {
	*kv.DB  // for reading
	dir     string
	locking sync.Mutex // held with the lock of the directory, so that the page does not take itself for another program
}

// OpenDirectory returns the buckets in a directory.
func OpenDirectory(dir string) (Source, error) {
	db, err := kv.OpenReadOnly(dir, kv.Live())
	return &directory{DB: db, dir: dir}, err
}

func (d *directory) Name() string            { return d.dir }
func (d *directory) IsCheap(*kv.Status) bool { return true }

// Locked tries the lock for a moment.
func (d *directory) Locked() error {
	d.locking.Lock()
	defer d.locking.Unlock()
	lock, err := vfs.OS{}.Lock(filepath.Join(d.dir, format.MarkerName))
	if errors.Is(err, vfs.ErrLocked) {
		return kv.ErrLocked
	}
	if err != nil {
		return err
	}
	return lock.Close()
}

func (d *directory) Write(f func(place.Place) error) error {
	d.locking.Lock()
	defer d.locking.Unlock()
	db, err := kv.Open(d.dir, kv.LockTimeout(time.Second))
	if err != nil {
		return err
	}
	return errors.Join(f(place.Directory(db)), db.Close())
}
