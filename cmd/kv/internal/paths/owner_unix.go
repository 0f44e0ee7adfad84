//go:build unix

package paths

import (
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// GroupOf returns the ID of the group of a file.
func GroupOf(info fs.FileInfo) (int, bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return int(stat.Gid), true
}

// OtherOwner returns the owner of a file as sudo spells it, unless that is the present user.
func OtherOwner(info fs.FileInfo) (string, bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || int(stat.Uid) == os.Geteuid() {
		return "", false
	}
	id := strconv.Itoa(int(stat.Uid))
	if owner, err := user.LookupId(id); err == nil {
		return owner.Username, true
	}
	return "#" + id, true
}
