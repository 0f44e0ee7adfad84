package bench

import (
	"syscall"
	"time"
)

// block waits in a system call, which occupies a thread as an fsync does.
func block(d time.Duration) {
	left := syscall.NsecToTimespec(int64(d))
	for syscall.Nanosleep(&left, &left) == syscall.EINTR {
	}
}
