package filestore

import (
	"fmt"
	"path/filepath"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// configure changes the manifest, except for its segments.
func (l *log) configure(change func(m *format.Manifest)) error {
	l.changing.Lock()
	defer l.changing.Unlock()
	if err := l.owned(); err != nil {
		return err
	}
	m := *l.manifest
	change(&m)
	if err := l.reserve.use(func() error { return writeManifest(l.fsys, l.dir, &m, nil) }); err != nil {
		return l.fail(err)
	}
	l.manifest = &m
	l.tell(true)
	l.dropNext() // its header has the old configuration
	return nil
}

// changeable returns why the manifest cannot be replaced, or nil. l.changing is held.
func (l *log) changeable() error {
	if err := l.err.Load(); err != nil {
		return *err
	}
	if l.deleted {
		return fmt.Errorf("%w: the bucket is deleted", store.ErrNotFound)
	}
	return nil
}

// owned is like changeable, and also checks that no other process has opened the directory.
func (l *log) owned() error {
	if err := l.changeable(); err != nil {
		return err
	}
	return l.fail(l.lock.checkText())
}

// delete deletes the bucket. Its files are removed when the log is closed.
func (l *log) delete() error {
	l.changing.Lock()
	defer l.changing.Unlock()
	if err := l.owned(); err != nil {
		return err
	}
	d, err := l.fsys.OpenDir(l.dir) // first: without descriptors, nothing must have changed
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }() // a failed close loses no data
	rename := func() error {
		return l.fsys.Rename(filepath.Join(l.dir, format.ManifestName), filepath.Join(l.dir, format.DeletedName))
	}
	if err := l.reserve.use(rename); err != nil { // btrfs needs space for it
		return err
	}
	l.deleted = true
	l.tell(true)
	l.grown(0)
	l.dropNext()
	return l.fail(failed(d.Sync()))
}
