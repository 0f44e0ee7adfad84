//go:build !linux

package fsutil

// BytesRead returns 0. Files are mapped only on Linux.
func BytesRead() int64 { return 0 }
