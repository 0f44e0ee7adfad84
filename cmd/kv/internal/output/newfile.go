package output

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/revkv/kv/store/filestore/vfs"
)

// A newFile is a private file that gets its name when it is complete. So no signal or crash leaves a
// part of a backup under the name of a backup.
type newFile struct {
	*os.File
	name string
}

// createFile begins a file. It fails if the name is in use.
func createFile(name string) (*newFile, error) {
	const maxStem = 50 // characters, so that the temporary name is not too long
	if _, err := os.Lstat(name); err == nil {
		return nil, existsError(name)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	file, err := os.CreateTemp(parentOf(name), fmt.Sprintf(".%.*s.partial-*", maxStem, filepath.Base(name)))
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		e.Path = name
	}
	if err != nil {
		return nil, err
	}
	return &newFile{File: file, name: name}, nil
}

// parentOf is filepath.Dir without cleaning, which misreads ".." after a symbolic link.
func parentOf(name string) string {
	dir, _ := filepath.Split(name)
	return cmp.Or(dir, ".")
}

func existsError(name string) error {
	return fmt.Errorf("%s exists, and is not replaced: name a new file", name)
}

// discard closes and removes the file.
func (f *newFile) discard() error { return errors.Join(f.Close(), os.Remove(f.Name())) }

// commit closes the file, and makes it durable under its name. After an error there is no file.
func (f *newFile) commit() error {
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.discard())
	}
	err := f.Close()
	if err == nil {
		err = renameNew(f.Name(), f.name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	_ = vfs.SyncDir(vfs.OS{}, parentOf(f.name)) // a directory can be writable, but not readable
	return nil
}

// renameNew renames a file, but never replaces one.
func renameNew(from, to string) error {
	err := os.Link(from, to)
	if err == nil {
		return os.Remove(from)
	}
	if _, err := os.Lstat(to); err == nil {
		return existsError(to)
	}
	return os.Rename(from, to) // the file system has no hard links
}
