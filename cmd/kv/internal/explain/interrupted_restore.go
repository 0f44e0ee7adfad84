package explain

import (
	"os"
	"path/filepath"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/internal/disk/format"
)

// IsInterruptedRestore reports whether a directory is what a killed restore or repair leaves. They
// write the contents of the file REVKV last.
func IsInterruptedRestore(dir string) bool {
	marker, err := os.Stat(filepath.Join(dir, format.MarkerName))
	return err == nil && marker.Size() == 0
}

// InterruptedRestore is the advice if IsInterruptedRestore is true.
const InterruptedRestore = "If a restore or repair was interrupted, the directory lacks buckets and revisions: " +
	"run that command again, with an empty directory."

// noDatabaseAdvice says what to do with a directory that has buckets, but is no database.
func noDatabaseAdvice(env *cli.Env) string {
	repair := env.CommandLine([]string{"repair", "<new-directory>"})
	if IsInterruptedRestore(env.Where()) {
		return "\n" + InterruptedRestore + "\nOtherwise only that file is lost, and not the buckets. To copy them to a new directory: " + repair
	}
	return "\nIf it is an incomplete copy of a backup, restore that again.\n" +
		"Otherwise its buckets are still there. To copy them to a new directory: " + repair
}
