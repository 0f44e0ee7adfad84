//go:build !unix

package main

import "io/fs"

// groupOf reports false, because files have no group on this system.
func groupOf(fs.FileInfo) (int, bool) { return 0, false }

// otherOwner reports false, because this system has no sudo.
func otherOwner(fs.FileInfo) (string, bool) { return "", false }
