//go:build !unix

package vfs

import "os"

const noFollow = 0

// setOwnership does nothing: files inherit the access rights of their directory.
func (o OS) setOwnership(*os.File) {}
