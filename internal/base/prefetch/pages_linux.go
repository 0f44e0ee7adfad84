package prefetch

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// populate faults in the whole pages of some memory, in one system call.
func populate(memory []byte) {
	page := os.Getpagesize()
	skipped := int(-uintptr(unsafe.Pointer(&memory[0])) & uintptr(page-1))
	if size := (len(memory) - skipped) / page * page; size > 0 {
		_ = unix.Madvise(memory[skipped:][:size], unix.MADV_POPULATE_WRITE) // it is only a hint, from Linux 5.14 on
	}
}
