package paths

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// TemporaryAdvice returns a line to append to err if its cause is a missing or read-only temporary
// directory, or else "". It inspects the error because the libraries create temporary files too.
func TemporaryAdvice(err error) string {
	dir := filepath.Clean(os.TempDir())
	e, ok := errors.AsType[*fs.PathError](err)
	if !ok || filepath.Clean(e.Path) != dir && filepath.Dir(e.Path) != dir {
		return ""
	}
	if probe, err := os.MkdirTemp("", "kv-*"); err == nil { // the error concerns a file of the user
		_ = os.Remove(probe) // it is empty
		return ""
	}
	variable := "TMPDIR"
	if runtime.GOOS == "windows" {
		variable = "TMP"
	}
	return fmt.Sprintf("\nThe temporary directory %s is missing or not writable. Set %s to a writable directory.", dir, variable)
}
