package main

import (
	"os"
	"path/filepath"

	"github.com/revkv/kv/store/filestore/format"
)

// isUnfinished reports whether a directory is what a killed restore or repair leaves. They write
// the contents of the file REVKV last.
func isUnfinished(dir string) bool {
	marker, err := os.Stat(filepath.Join(dir, format.MarkerName))
	return err == nil && marker.Size() == 0
}

const unfinishedAdvice = "If a restore or repair was interrupted, the directory lacks buckets and revisions: " +
	"run that command again, with an empty directory."

// noDatabaseAdvice says what to do with a directory that has buckets, but is no database.
func (a *app) noDatabaseAdvice() string {
	repair := a.command("repair", "<new-directory>")
	if isUnfinished(a.where()) {
		return "\n" + unfinishedAdvice + "\nOtherwise only that file is lost, and not the buckets. To copy them to a new directory: " + repair
	}
	return "\nIf it is an incomplete copy of a backup, restore that again.\n" +
		"Otherwise its buckets are still there. To copy them to a new directory: " + repair
}
