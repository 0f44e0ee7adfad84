// Package prefetch asks the processor to load memory into its cache.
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

func memory(p unsafe.Pointer, size uintptr) {
	if size > 0 {
		lines(uintptr(p)&^(lineSize-1), uintptr(p)+min(size, maxBytes))
	}
}
