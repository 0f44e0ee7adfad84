package wal

import (
	"fmt"
	"slices"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/internal/bucketdir"
	"github.com/revkv/kv/store/filestore/internal/fsutil"
)

// Manifest returns the current manifest. The caller must not modify it.
func (l *Log) Manifest() *format.Manifest {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	return l.manifest
}

// SetConfig replaces the configuration of the bucket. It also works on a closed log.
func (l *Log) SetConfig(config []byte) error {
	return l.editManifest(func(m *format.Manifest) { m.Config = slices.Clone(config) })
}

// RaiseNewest records in the manifest of a closed log that revisions up to newest were used.
func (l *Log) RaiseNewest(newest uint64) error {
	return l.editManifest(func(m *format.Manifest) { m.Newest = max(m.Newest, newest) })
}

// editManifest replaces the manifest by an edited copy. edit must not change the segments.
func (l *Log) editManifest(edit func(m *format.Manifest)) error {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	if err := l.checkOwned(); err != nil {
		return err
	}
	m := *l.manifest
	edit(&m)
	if err := l.env.Reserve.Use(func() error { return l.writeManifest(&m, nil) }); err != nil {
		return l.stopIfFatal(err)
	}
	l.manifest = &m
	l.publishManifest()
	l.dropNext() // its header contains the old configuration
	return nil
}

func (l *Log) writeManifest(m *format.Manifest, prerequisite func() error) error {
	if err := bucketdir.WriteManifest(l.env.FS, l.dir, m, prerequisite); err != nil {
		return err
	}
	l.countManifest(m)
	return nil
}

// Delete deletes the bucket atomically. Close removes its files; if the log is closed already, the
// caller does.
func (l *Log) Delete() error {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	if err := l.checkOwned(); err != nil {
		return err
	}
	// Open the directory first, so that a lack of descriptors changes nothing.
	dir, err := l.env.FS.OpenDir(l.dir)
	if err != nil {
		return err
	}
	defer fsutil.CloseQuietly(dir)
	rename := func() error { return bucketdir.MarkDeleted(l.env.FS, l.dir) }
	if err := l.env.Reserve.Use(rename); err != nil { // on btrfs, a rename needs space
		return err
	}
	l.deleted = true
	l.publishManifest()
	l.accountSize(0)
	l.dropNext()
	return l.stopIfFatal(fsutil.Fatal(dir.Sync()))
}

// checkManifestWritable returns an error if the manifest must not be replaced. l.manifestMu is
// held.
func (l *Log) checkManifestWritable() error {
	if err := l.fatalError(); err != nil {
		return err
	}
	if l.deleted {
		return fmt.Errorf("%w: the bucket is deleted", store.ErrNotFound)
	}
	return nil
}

// checkOwned is like checkManifestWritable, and also checks that no other writer has opened the
// directory.
func (l *Log) checkOwned() error {
	if err := l.checkManifestWritable(); err != nil {
		return err
	}
	return l.stopIfFatal(l.env.Lock.CheckToken())
}
