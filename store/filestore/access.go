package filestore

import (
	"os"
	"path/filepath"

	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// The mode of the marker says whether a group shares a directory. Each program that writes to the
// directory keeps to it, whatever its options are. Otherwise one write without the option would
// lock out the others.

// groupAccess is the part of the mode that lets the group read and write a file.
const groupAccess = 0o060

// withGroup returns the file system for writing to a directory.
func withGroup(fsys vfs.FS, dir string) vfs.FS {
	if files, ok := fsys.(vfs.OS); ok && isShared(dir) {
		files.Group = true
		return files
	}
	return fsys
}

// isShared reports whether the marker lets the group access a directory.
func isShared(dir string) bool {
	info, err := os.Lstat(markerPath(dir))
	return err == nil && info.Mode()&groupAccess == groupAccess
}

// admitGroup lets the group access the files of a directory that was not shared before. The marker
// is the last one, so that the next opening repeats an interrupted change. Errors are ignored: only
// the owner of a file can change its mode.
func admitGroup(fsys vfs.FS, dir string) {
	if files, ok := fsys.(vfs.OS); !ok || !files.Group || isShared(dir) {
		return
	}
	admit := func(path string) {
		if info, err := os.Lstat(path); err == nil && (info.IsDir() || info.Mode().IsRegular()) {
			_ = os.Chmod(path, info.Mode()|info.Mode()>>3&0o070)
		}
	}
	buckets, _ := bucketDirs(fsys, dir)
	for _, bucket := range buckets {
		files, _ := fsys.List(bucket)
		for _, name := range files {
			if isOurs(name) {
				admit(filepath.Join(bucket, name))
			}
		}
		admit(bucket)
	}
	for _, name := range []string{reserveName, spareName, progressName, ".", format.MarkerName} {
		admit(filepath.Join(dir, name))
	}
}
