package vfs

import (
	"io/fs"
	"math"
	"strings"

	"golang.org/x/sys/windows"
)

// free returns the space that is available to the user, whom a quota can limit.
func free(dir string) (int64, error) {
	name, err := windows.UTF16PtrFromString(strings.TrimSuffix(dir, `\`) + `\`) // a UNC name needs that suffix
	if err != nil {
		return 0, &fs.PathError{Op: "GetDiskFreeSpaceEx", Path: dir, Err: err}
	}
	var available uint64
	if err := windows.GetDiskFreeSpaceEx(name, &available, nil, nil); err != nil {
		return 0, &fs.PathError{Op: "GetDiskFreeSpaceEx", Path: dir, Err: err}
	}
	return int64(min(available, math.MaxInt64)), nil
}

func maxFile() int64 { return math.MaxInt64 }
