// Package paths inspects the files and directories that a command line names.
package paths

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/revkv/kv/internal/base/sysfile"
)

// Expand returns the absolute name of a directory. Shells do not expand --dir=~/x.
func Expand(dir string) (string, error) {
	home, noHome := os.UserHomeDir()
	if below, ok := strings.CutPrefix(dir, "~/"); ok && noHome == nil {
		return filepath.Join(home, below), nil
	}
	return filepath.Abs(dir)
}

// IsDirectory reports whether name is a directory.
func IsDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// IsEmptyDirectory reports whether name is a directory that the library counts as empty: it has at
// most hidden files and those of the system, such as .DS_Store.
func IsEmptyDirectory(name string) bool {
	entries, err := os.ReadDir(name)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !sysfile.Is(e.Name()) })
}

// IsUnlistable reports whether name is a directory whose entries the user may not read, or is below
// one.
func IsUnlistable(name string) bool {
	_, err := os.ReadDir(name)
	return errors.Is(err, fs.ErrPermission) && (IsDirectory(name) || !Exists(name))
}

// Exists reports whether name is a file or a directory.
func Exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// IsWithin reports whether name, which need not exist, is the directory dir or below it.
func IsWithin(name, dir string) bool {
	wanted, dirErr := os.Stat(dir)
	name, err := filepath.Abs(name)
	if dirErr != nil || err != nil {
		return false
	}
	for {
		if resolved, err := filepath.EvalSymlinks(name); err == nil {
			name = resolved
		}
		if info, err := os.Stat(name); err == nil && os.SameFile(info, wanted) {
			return true
		}
		parent := filepath.Dir(name)
		if parent == name {
			return false
		}
		name = parent
	}
}

// Stdio is the file name that means standard input or output.
const Stdio = "-"
