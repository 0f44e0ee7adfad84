package onepass

import "syscall"

// spareDescriptors returns how many files can stay open without depriving other work.
func spareDescriptors() int64 {
	const reserved = 64 // what a process needs if its files are mapped
	const enough = 1 << 20
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return (int64(min(limit.Cur, enough)) - reserved) / 2
}
