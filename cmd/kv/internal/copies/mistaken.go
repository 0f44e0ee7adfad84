package copies

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/format"
)

// In a recovery, an intact backup is easily given to the wrong command, or named by the wrong
// directory. The ordinary error would then deny that it is a backup. The errors in this file name the
// command or the directory that works, and are nil for other paths.

// NotOwnBackupError is for a directory that a command has taken for a repository.
func NotOwnBackupError(dir string) error {
	if kind := KindOf(dir); kind.isOfServer() {
		return fmt.Errorf("%s is %v, and was not written by \"kv backup\"\nTo check and unpack it: kv import %s --dir <new directory>",
			dir, kind, ui.Quoted(dir))
	}
	return VolumeError(dir)
}

// OwnBackupError is for a path that "kv import" has taken for an export, or for the files of a server.
func OwnBackupError(name string) error {
	quoted, kind := ui.Quoted(name), KindOf(name)
	move := fmt.Sprintf("To move its buckets to a server: kv import --from-dir %s --server <address>\n"+
		"To export one: kv export <bucket> --dir %[1]s", quoted)
	switch {
	case kind == Repository, kind == Archive && isOwnArchive(name):
		return fmt.Errorf("%s is %v, which \"kv restore\" unpacks: kv restore %s --dir <new directory>\n%s", name, kind, quoted, move)
	case IsDatabase(name):
		return fmt.Errorf("%s is %v, and not an export\n%s", name, kind, move)
	}
	return nil
}

// isOwnArchive reports whether a file, which may be compressed with gzip, begins like an archive of
// "kv backup".
func isOwnArchive(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() { // a pipe could block
		return false
	}
	file, err := os.Open(name)
	if err != nil {
		return false
	}
	defer file.Close()
	const enough = 1 << 20
	var start io.Reader = io.NewSectionReader(file, 0, enough)
	if unzipped, err := gzip.NewReader(file); err == nil {
		start = unzipped
	}
	buffered := bufio.NewReader(start)
	if line, _ := buffered.Peek(len(format.EncryptedLine)); format.IsEncryptedMarker(line) {
		return true
	}
	first, err := tar.NewReader(buffered).Next()
	return err == nil && slices.Contains([]string{format.ManifestName, format.MarkerName}, path.Base(first.Name))
}

// misplacedBackupError is for the directory of a chain, and for one with backups up to two levels
// below, such as that of "nats account backup".
func misplacedBackupError(dir string) error {
	const maxSearched, maxShown = 1000, 10
	if parent := filepath.Join(dir, ".."); filepath.Ext(filepath.Clean(dir)) == ".chain" && KindOf(parent) == Repository {
		return fmt.Errorf("%s is a part of %v, so name that directory instead: %s", dir, Repository, ui.Quoted(parent))
	}
	var found []string
	hasBackup := false
	for _, pattern := range []string{"*", "*/*"} {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
		for _, name := range names[:min(len(names), maxSearched)] {
			below := filepath.Join(dir, name)
			kind := KindOf(below)
			isBackup := kind == ServerBackup || kind == Repository
			hasBackup = hasBackup || isBackup
			if isBackup || IsDatabase(below) { // the user may mean the database beside its backups
				found = append(found, fmt.Sprintf("%s (%v)", ui.Quoted(below), kind))
			}
		}
	}
	if !hasBackup {
		return nil
	}
	if len(found) > maxShown {
		found = append(found[:maxShown], "and "+ui.Count(len(found)-maxShown, "other"))
	}
	return fmt.Errorf("%s is a directory above backups, so name one of these instead:\n  %s", dir, strings.Join(found, "\n  "))
}
