package fsutil

import "syscall"

// BytesRead returns how many bytes the process has read from disks, or 0 if that is unknown.
func BytesRead() int64 {
	const blockSize = 512
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return int64(usage.Inblock) * blockSize
}
