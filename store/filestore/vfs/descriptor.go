package vfs

import (
	"os"
	"syscall"
)

const stderr = 2

// openAboveStderr opens a file with a descriptor greater than that of standard error.
func openAboveStderr(name string, flag int) (*os.File, error) {
	occupyStandardStreams()
	return openFile(name, flag|noFollow, 0o600)
}

// occupyStandardStreams opens the null device for each of standard input, output and error that
// the program has closed. Otherwise the next file would get that descriptor, and a panic would
// print to the file. These descriptors stay open.
func occupyStandardStreams() {
	for lacksStandardStream() {
		fd, err := syscall.Open(os.DevNull, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
		if err != nil {
			// Some chroots have no devices, but all have a root. Writing to it is an error.
			fd, err = syscall.Open("/", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
		}
		if err != nil {
			return
		}
		if fd > stderr {
			_ = syscall.Close(fd) // a failed close loses no data
			return
		}
	}
}
