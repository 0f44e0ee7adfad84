// Package cachedir manages the directory of natskv.ClusterCache:
//
//	DIR/revkv-cache/copies   a file store with the copies of buckets
//	DIR/revkv-cache/tmp      the temporary files of imports and moves
//
// A corrupt cache is deleted, so it must never be mistaken for a user's data. The name of the
// subdirectory identifies it, because that survives the corruption of any file. Nothing outside the
// subdirectory is changed.
package cachedir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/sysfile"
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

const rootName = "revkv-cache"

// A Dir is the directory that a user has chosen for a cache.
type Dir struct {
	FS   vfs.FS
	Path string
	Keys crypt.Keys // or nil

	Tuning disk.Options // only its SegmentSize, Garbage and LockTimeout apply
}

func (d *Dir) copies() string { return filepath.Join(d.Path, rootName, "copies") }

// Temp returns the directory for temporary files, which Open has emptied.
func (d *Dir) Temp() string { return filepath.Join(d.Path, rootName, "tmp") }

// Open opens the file store, which locks the cache, and passes it to use. That closes the store if
// it fails. If either finds the store unreadable, Open replaces it by an empty one.
func (d *Dir) Open(log *slog.Logger, use func(store.Backend) error) error {
	path, err := d.FS.Resolve(d.Path)
	if err != nil {
		return err
	}
	d.Path = path
	if err := d.checkIsCache(); err != nil {
		return err
	}
	err = d.open(log, use)
	if !isUnreadable(err) {
		return err
	}
	log.Warn("cluster: rebuilding the cache", "dir", d.Path, "reason", err)
	if err := d.RemoveAll(d.copies()); err != nil {
		return err
	}
	return d.open(log, use)
}

func (d *Dir) open(log *slog.Logger, use func(store.Backend) error) error {
	// A power cut leaves an earlier state of each copy, from which it catches up.
	backend, err := disk.Open(d.copies(), disk.Options{
		FS: d.FS, Sync: disk.SyncPolicy(filestore.SyncNever()), Log: log, Keys: d.Keys.Logging(log),
		SegmentSize: d.Tuning.SegmentSize, Garbage: d.Tuning.Garbage, LockTimeout: d.Tuning.LockTimeout,
	})
	if err != nil {
		return err
	}
	if err := d.emptyTemp(); err != nil {
		return errors.Join(err, backend.Close())
	}
	return use((*filestore.Backend)(backend))
}

func (d *Dir) emptyTemp() error {
	if err := d.RemoveAll(d.Temp()); err != nil {
		return err
	}
	return d.FS.MakeDir(d.Temp())
}

// isUnreadable is false for a wrong key, which is a mistake that the user must learn of.
func isUnreadable(err error) bool {
	_, isPlain := errors.AsType[*crypt.PlainDirError](err)
	return isPlain || errors.Is(err, kv.ErrCorrupt) || errors.Is(err, kv.ErrNoDatabase) || errors.Is(err, kv.ErrFormatVersion)
}

// checkIsCache returns an error unless the directory is a cache, empty or missing.
func (d *Dir) checkIsCache() error {
	names, err := d.FS.List(d.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	names = slices.DeleteFunc(names, sysfile.Is)
	switch {
	case slices.Contains(names, format.MarkerName):
		return d.occupied("a database, which natskv.Move can move to the cluster")
	case len(names) > 0 && !slices.Contains(names, rootName):
		return d.occupied(fmt.Sprintf("%.100q", names[0]))
	}
	return nil
}

func (d *Dir) occupied(by string) error {
	reason := fmt.Sprintf("needs a directory of its own, but %s contains %s", d.Path, by)
	return &kv.OptionError{Option: "ClusterCache", Reason: reason}
}

// RemoveAll removes a file or a directory of the cache. It follows no symbolic link.
func (d *Dir) RemoveAll(path string) error {
	err := d.FS.Remove(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	names, listErr := d.FS.List(path)
	if listErr != nil {
		return err
	}
	for _, name := range names {
		if err := d.RemoveAll(filepath.Join(path, name)); err != nil {
			return err
		}
	}
	return d.FS.Remove(path)
}
