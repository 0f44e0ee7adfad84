//go:build (amd64 || arm64) && gc && !purego

package prefetch

// lines prefetches the cache lines in the addresses [first, end). The range is not empty.
func lines(first, end uintptr)
