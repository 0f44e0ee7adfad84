package dirlock

import (
	"errors"
	"path/filepath"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/store/filestore/vfs"
)

// RemoveUnwritten empties a directory if it has nothing but a database without any revision, so that
// [Populate] accepts it. A program leaves such a database if it starts on an empty disk, creates its
// buckets and then fails. Any other directory stays as it is, and that is no error.
func RemoveUnwritten(fsys vfs.FS, dir string, keys crypt.Keys) error {
	dir, err := fsys.Resolve(dir)
	if err == nil {
		fsys, err = crypt.Dir(fsys, dir, keys, crypt.Reading)
	}
	if err != nil {
		return nil // the restore reports it
	}
	if _, isUnwritten := unwrittenBuckets(fsys, dir); !isUnwritten {
		return nil
	}
	lock, err := waitForLock(fsys, dir, 0)
	if err != nil {
		return err
	}
	buckets, isUnwritten := unwrittenBuckets(fsys, dir) // a writer may have been faster
	if !isUnwritten {
		return lock.Close()
	}
	// The lock file goes last, so an interrupted call leaves a directory that the next one accepts.
	for _, bucket := range buckets {
		err = errors.Join(err, bucketdir.Remove(fsys, bucket))
	}
	if err == nil {
		err = rollBack(fsys, dir)
		removeSidecarOnClose(lock)
	}
	return errors.Join(err, lock.Close())
}

// unwrittenBuckets returns the directories of the buckets, if RemoveUnwritten applies.
func unwrittenBuckets(fsys vfs.FS, dir string) (buckets []string, isUnwritten bool) {
	names, err := fsys.List(dir)
	if err != nil || CheckDatabase(fsys, dir) != nil {
		return nil, false
	}
	for _, name := range names {
		if isIgnored(name) {
			continue
		}
		if !isBucketDir(name) {
			return nil, false
		}
		bucket := filepath.Join(dir, name)
		if m, err := bucketdir.ReadManifest(fsys, bucket); err != nil || !m.IsUnwritten() {
			return nil, false
		}
		buckets = append(buckets, bucket)
	}
	return buckets, true
}
