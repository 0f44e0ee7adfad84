//go:build (amd64 || arm64) && gc && !purego

package prefetch

// lines prefetches the cache lines from the address of the first one until an address after it.
func lines(first, end uintptr)
