// Package prefetch asks the processor to load memory into its cache, and the system to map new pages.
//
// In a large bucket nearly every pointer leads to a cache miss, and these are most of the time of a
// write. Unlike a load, a prefetch does not wait for the memory, so the miss overlaps with the work
// that follows, even across locks (BenchmarkCreate, BenchmarkFilePut). It never faults, whatever
// the address. In a tight loop without locks, plain loads overlap as well and are cheaper
// (BenchmarkScan). These benchmarks are in the module bench.
//
// Go has no portable prefetch. This package has one instruction each for amd64 and arm64, and does
// nothing on other architectures or with the build tag purego.
package prefetch

import "unsafe"

const (
	lineSize = 64
	// maxBytes limits a prefetch. The processor detects longer sequential reads by itself.
	maxBytes = 4 * lineSize
)

// Value prefetches what p points to. P can be nil.
func Value[T any](p *T) {
	if p != nil {
		memory(unsafe.Pointer(p), unsafe.Sizeof(*p))
	}
}

// Slice prefetches the beginning of s.
func Slice[T any](s []T) {
	if len(s) > 0 {
		memory(unsafe.Pointer(&s[0]), uintptr(len(s))*unsafe.Sizeof(s[0]))
	}
}

// String prefetches the beginning of s.
func String(s string) { memory(unsafe.Pointer(unsafe.StringData(s)), uintptr(len(s))) }

// minPages is the size in bytes from which Pages is worth a system call.
const minPages = 32 << 10

// Pages asks the system for the pages of a new slice that is about to be filled. That is a third
// cheaper than one page fault for each (BenchmarkRestart). It does nothing except on Linux.
func Pages[T any](s []T) {
	var element T
	if size := len(s) * int(unsafe.Sizeof(element)); size >= minPages {
		populate(unsafe.Slice((*byte)(unsafe.Pointer(&s[0])), size))
	}
}

func memory(p unsafe.Pointer, size uintptr) {
	if size > 0 {
		lines(uintptr(p)&^(lineSize-1), uintptr(p)+min(size, maxBytes))
	}
}
