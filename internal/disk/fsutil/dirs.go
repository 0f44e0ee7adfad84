package fsutil

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/revkv/kv/store/filestore/vfs"
)

// ScratchName is the name of the file that ForceSyncDir creates and removes.
const ScratchName = ".sync"

// ForceSyncDir makes the entries of a directory durable even if an earlier sync of it has failed.
//
// After a failed sync, the next sync of an unchanged directory succeeds without writing anything.
// ForceSyncDir therefore dirties the directory first, if it can, by creating and removing an empty
// file. On most file systems that needs no space.
func ForceSyncDir(fsys vfs.FS, dir string) error {
	name := filepath.Join(dir, ScratchName)
	f, err := CreateNew(fsys, name)
	if err == nil {
		closeErr := f.Close()
		err = errors.Join(closeErr, fsys.Remove(name))
	}
	if err != nil && !IsFull(err) && !IsDenied(err) {
		return err
	}
	return vfs.SyncDir(fsys, dir)
}

// MakeDirs durably creates a directory and its parents. It also syncs the entry of an existing
// directory, because the process that created it may have been killed before its sync.
func MakeDirs(fsys vfs.FS, dir string) error {
	parent := filepath.Dir(dir)
	_, err := fsys.List(dir)
	if err == nil {
		err := vfs.SyncDir(fsys, parent)
		if errors.Is(err, fs.ErrPermission) {
			return nil // another user manages the parent
		}
		return err
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if parent != dir {
		if err := MakeDirs(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MakeDir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := vfs.SyncDir(fsys, parent); err != nil {
		// The next sync could succeed without writing the entry, so the next call must create the
		// directory again. Remove fails if the directory has files.
		_ = fsys.Remove(dir)
		return err
	}
	return nil
}

// List returns the names in a directory. Some NTFS mounts report all names in lower case, so List
// restores the spelling of the known names.
func List(fsys vfs.FS, dir string, known ...string) ([]string, error) {
	names, err := fsys.List(dir)
	for _, name := range known {
		i := slices.Index(names, strings.ToLower(name))
		if i < 0 || slices.Contains(names, name) {
			continue
		}
		_, err := FileSize(fsys, filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // the file system is case-sensitive, and this is another file
		}
		if err != nil {
			return nil, err
		}
		names[i] = name
	}
	return names, err
}
