//go:build !linux

package fsutil

// MajorFaults returns 0. Files are mapped only on Linux.
func MajorFaults() int64 { return 0 }
