//go:build !(amd64 || arm64) || !gc || purego

package prefetch

func lines(first, end uintptr) {}
