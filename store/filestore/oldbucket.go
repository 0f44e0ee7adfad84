package filestore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/revkv/kv/internal/diskcheck"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/internal/archive"
	"github.com/revkv/kv/store/filestore/internal/dirlock"
	"github.com/revkv/kv/store/filestore/internal/wal"
	"github.com/revkv/kv/store/filestore/vfs"
)

// This file reads one bucket of a backup, for a comparison with its present state.

func init() {
	diskcheck.OnlyBucket = func(fsys vfs.FS, root, bucket string) vfs.FS { return onlyBucket{fsys, root, bucket} }
	diskcheck.HasWriter = dirlock.HasWriter
	diskcheck.Replay = func(ctx context.Context, backend store.Backend, bucket string, visit func(store.Replayed)) error {
		return backend.(*Backend).replay(ctx, bucket, visit)
	}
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

// replay loads the log of a bucket a second time, and visits its records.
func (b *Backend) replay(ctx context.Context, bucket string, visit func(store.Replayed)) error {
	dir, err := b.dirOf(bucket)
	if err != nil {
		return err
	}
	log, _, err := wal.Load(&wal.Env{FS: b.env.FS, Logger: b.env.Logger, ReadOnly: true}, dir)
	if err != nil {
		return fmt.Errorf("read bucket %q again: %w", bucket, err)
	}
	defer log.Close() // it is only read
	for r, err := range log.Records() {
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		visit(r)
	}
	return nil
}

func (b *Backend) dirOf(bucket string) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	found, err := b.find(bucket)
	if err != nil {
		return "", err
	}
	return found.Dir(), nil
}
