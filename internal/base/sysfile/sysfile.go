// Package sysfile recognizes the files that a new volume can have. A directory with only such files
// counts as empty, for a database and for a cache.
package sysfile

import (
	"slices"
	"strings"
)

// names are the names, in lower case, that Linux, Windows and NAS devices add to directories.
var names = []string{
	"lost+found", "aquota.user", "aquota.group", "quota.user", "quota.group",
	"system volume information", "$recycle.bin", "thumbs.db", "desktop.ini", "@eadir", "#recycle",
}

// Is reports whether a file of this name is hidden, or belongs to the system.
func Is(name string) bool {
	return strings.HasPrefix(name, ".") || slices.Contains(names, strings.ToLower(name))
}
