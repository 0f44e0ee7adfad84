package vfs

import (
	"os"
	"sync"
)

// openAboveStderr opens a file with a descriptor greater than that of standard error.
func openAboveStderr(name string, flag int) (*os.File, error) {
	occupyStandardStreams()
	return openFile(name, flag|noFollow, 0o600)
}

// placeholders are the files that occupyStandardStreams has opened.
var placeholders struct {
	sync.Mutex
	files []*os.File
}

// occupyStandardStreams opens the null device for each of standard input, output and error that
// the program has closed. Otherwise the next file would get that descriptor, and a panic would
// print to the file.
func occupyStandardStreams() {
	placeholders.Lock()
	defer placeholders.Unlock()
	for {
		f, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
		if err != nil {
			// Some chroots have no devices, but all have a root. Writing to it is an error.
			f, err = os.Open("/")
		}
		if err != nil {
			return
		}
		if f.Fd() > 2 {
			_ = f.Close() // a failed close loses no data
			return
		}
		placeholders.files = append(placeholders.files, f)
	}
}
