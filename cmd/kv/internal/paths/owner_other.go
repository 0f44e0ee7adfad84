//go:build !unix

package paths

import "io/fs"

// GroupOf reports false, because files have no group on this system.
func GroupOf(fs.FileInfo) (int, bool) { return 0, false }

// OtherOwner reports false, because this system has no sudo.
func OtherOwner(fs.FileInfo) (string, bool) { return "", false }
