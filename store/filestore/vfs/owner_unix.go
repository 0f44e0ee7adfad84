//go:build unix

package vfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// noFollow makes opening a symbolic link an error.
const noFollow = syscall.O_NOFOLLOW

// setOwnership gives a new file or directory the owner and the group of its parent, and applies
// o.Group. It skips changes that the system does not permit.
func (o OS) setOwnership(f *os.File) {
	info, err := f.Stat()
	if err != nil {
		return
	}
	parent, err := os.Stat(filepath.Dir(filepath.Clean(f.Name())))
	if err != nil {
		return
	}
	have, want := info.Sys().(*syscall.Stat_t), parent.Sys().(*syscall.Stat_t)
	if have.Uid != want.Uid {
		if err := f.Chown(int(want.Uid), int(want.Gid)); err == nil {
			have = want
		}
	}
	if have.Gid != want.Gid {
		_ = f.Chown(-1, int(want.Gid)) // the members of a group may do this
	}
	if o.Group {
		_ = f.Chmod(withGroup(info.Mode()))
	}
}

// withGroup returns a mode that lets the group do what the owner can do.
func withGroup(mode fs.FileMode) fs.FileMode { return mode | mode>>3&0o070 }
