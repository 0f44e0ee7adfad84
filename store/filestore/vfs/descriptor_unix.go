//go:build unix

package vfs

import "golang.org/x/sys/unix"

// lacksStandardStream reports whether standard input, output or error is closed. Asking is cheaper
// than opening a file to see which descriptor it gets (BenchmarkNeighbour).
func lacksStandardStream() bool {
	for fd := range uintptr(stderr + 1) {
		if _, err := unix.FcntlInt(fd, unix.F_GETFD, 0); err != nil {
			return true
		}
	}
	return false
}
