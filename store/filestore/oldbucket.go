package filestore

import (
	"slices"
	"strings"

	"github.com/revkv/kv/internal/diskcheck"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/internal/archive"
	"github.com/revkv/kv/store/filestore/internal/dirlock"
	"github.com/revkv/kv/store/filestore/vfs"
)

// This file reads one bucket of a backup, for a comparison with its present state.

func init() {
	diskcheck.OnlyBucket = func(fsys vfs.FS, root, bucket string) vfs.FS { return onlyBucket{fsys, root, bucket} }
	diskcheck.HasWriter = dirlock.HasWriter
}

// onlyBucket hides the directories of other buckets in root, as far as their names tell.
type onlyBucket struct {
	vfs.FS
	root, bucket string
}

func (o onlyBucket) List(dir string) ([]string, error) {
	names, err := o.FS.List(dir)
	if dir != o.root {
		return names, err
	}
	return slices.DeleteFunc(names, o.isOther), err
}

// isOther reports whether name is the directory of another bucket. A replica that has replaced an
// older one is stored under its name with a suffix.
func (o onlyBucket) isOther(name string) bool {
	number, ok := format.DirNumber(name)
	return ok && name != format.DirName(number, o.bucket) && !strings.HasPrefix(name, format.DirName(number, o.bucket+"-"))
}

// Open hides vfs.Mapper, so that the values that were read once do not stay resident.
func (o onlyBucket) Open(name string) (vfs.File, error) {
	f, err := o.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return struct{ vfs.File }{f}, nil
}

// isArchive reports whether a file system shows an archive, or one of its buckets.
func isArchive(fsys vfs.FS) bool {
	if o, ok := fsys.(onlyBucket); ok {
		fsys = o.FS
	}
	return archive.IsMount(fsys)
}
