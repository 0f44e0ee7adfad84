package dirlock

import (
	"os"
	"path/filepath"

	"github.com/revkv/kv/store/filestore/internal/bucketdir"
	"github.com/revkv/kv/store/filestore/vfs"
)

// The mode of the lock file records whether a Unix group shares the directory. Every writer honors
// it, regardless of its own options. Otherwise one writer without the option would create files
// that lock out the rest of the group.

const (
	groupReadWrite = 0o060
	groupBits      = 0o070
)

// InheritGroup returns the file system for writing to dir: fsys, with group access if dir is
// shared.
func InheritGroup(fsys vfs.FS, dir string) vfs.FS {
	if system, ok := fsys.(vfs.OS); ok && isShared(dir) {
		system.Group = true
		return system
	}
	return fsys
}

func isShared(dir string) bool {
	info, err := os.Lstat(path(dir))
	return err == nil && info.Mode()&groupReadWrite == groupReadWrite
}

// ShareWithGroup gives the group access to the existing files, if the file system asks for group
// access and the directory is not shared yet. others names the files next to the lock file.
//
// It changes the lock file last, so that the next writer repeats an interrupted call.
func (l *Lock) ShareWithGroup(others ...string) {
	if system, ok := l.fsys.(vfs.OS); !ok || !system.Group || isShared(l.dir) {
		return
	}
	buckets, _ := bucketdir.All(l.fsys, l.dir)
	for _, bucket := range buckets {
		names, _ := l.fsys.List(bucket)
		for _, name := range names {
			if bucketdir.IsStoreFile(name) {
				grantGroup(filepath.Join(bucket, name))
			}
		}
		grantGroup(bucket)
	}
	for _, name := range others {
		grantGroup(filepath.Join(l.dir, name))
	}
	grantGroup(l.dir)
	grantGroup(path(l.dir))
}

// grantGroup gives the group the permissions of the owner. It ignores errors, because only the
// owner of a file can change its mode.
func grantGroup(name string) {
	info, err := os.Lstat(name)
	if err != nil || !info.IsDir() && !info.Mode().IsRegular() {
		return
	}
	_ = os.Chmod(name, info.Mode()|info.Mode()>>3&groupBits)
}
