//go:build !linux

package onepass

// spareDescriptors does not matter here, because no file is mapped.
func spareDescriptors() int64 { return 0 }
