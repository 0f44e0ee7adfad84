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
	files, ok := fsys.(vfs.OS)
	if !ok {
		return fsys
	}
	if info, err := os.Lstat(markerPath(dir)); err == nil && info.Mode()&groupAccess == groupAccess {
		files.Group = true
	}
	return files
}

// admitGroup lets the group access the files of a directory that was not shared before. The marker
// is the last one, so that the next opening repeats an interrupted change. Errors are ignored: only
// the owner of a file can change its mode.
func admitGroup(fsys vfs.FS, dir string) {
	if files, ok := fsys.(vfs.OS); !ok || !files.Group {
		return
	}
	marker := markerPath(dir)
	if info, err := os.Lstat(marker); err != nil || info.Mode()&groupAccess == groupAccess {
		return
	}
	admit := func(path string) {
		if info, err := os.Lstat(path); err == nil && (info.IsDir() || info.Mode().IsRegular()) {
			_ = os.Chmod(path, info.Mode()|info.Mode()>>3&0o070)
		}
	}
	names, _ := fsys.List(dir)
	for _, name := range names {
		if _, ok := format.DirNumber(name); !ok {
			continue
		}
		bucket := filepath.Join(dir, name)
		files, _ := fsys.List(bucket)
		for _, name := range files {
			if isOurs(name) {
				admit(filepath.Join(bucket, name))
			}
		}
		admit(bucket)
	}
	admit(filepath.Join(dir, reserveName))
	admit(filepath.Join(dir, spareName))
	admit(filepath.Join(dir, progressName))
	admit(dir)
	admit(marker)
}
