//go:build !unix

package vfs

// lacksStandardStream is true, because only opening a file tells whether a stream is closed.
func lacksStandardStream() bool { return true }
