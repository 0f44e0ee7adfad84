package copies

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/outer/natsstore"
	repo "github.com/revkv/kv/internal/outer/repository"
)

// A Kind classifies the file or directory that --dir or --from names. The package comment describes
// the kinds.
type Kind int

const (
	Database Kind = iota // also a missing path, or an unrecognized directory
	Archive
	Repository
	ServerBackup
	ServerStore
)

// KindOf returns the kind of a file or directory. It does not validate the contents: any file
// counts as an Archive.
func KindOf(name string) Kind {
	switch {
	case isServerBackup(name):
		return ServerBackup
	case paths.Exists(filepath.Join(name, format.MarkerName)):
		return Database
	}
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return Database
	case !info.IsDir():
		return Archive
	case repo.Is(name):
		return Repository
	case natsstore.Is(name):
		return ServerStore
	}
	return Database
}

// IsDatabase reports whether a directory is known to be a database, unlike the result of KindOf.
func IsDatabase(dir string) bool {
	return dir != "" && paths.Exists(filepath.Join(dir, format.MarkerName))
}

// IsOwnBackup reports whether "kv backup" writes this kind.
func (k Kind) IsOwnBackup() bool { return k == Archive || k == Repository }

func (k Kind) isOfServer() bool { return k == ServerBackup || k == ServerStore }

// IsRefusedAtOnce reports whether a command that needs a live database rejects this kind before it
// reads anything. A server backup is rejected only when the command opens it for writing, so a dry
// run works on it, and "kv backup --keep" can save a point of it.
func (k Kind) IsRefusedAtOnce() bool { return k != Database && k != ServerBackup }

func (k Kind) String() string {
	return [...]string{
		Database:     "a database",
		Archive:      "a backup archive",
		Repository:   "a backup repository",
		ServerBackup: "the backup of a server",
		ServerStore:  "the store of a server",
	}[k]
}

// ReadOnlyError returns the error for an attempt to write to a copy. It names the command that
// turns the copy into a database.
func ReadOnlyError(name string, kind Kind) error {
	switch kind {
	case Archive:
		if volume := packedVolumeError(name); volume != nil {
			return volume
		}
		return fmt.Errorf("%s is a file, and not a directory\nIf it is a backup, it can only be read. To change its buckets: "+
			"kv restore %s --dir <new directory>", name, ui.Quoted(name))
	case Repository:
		return fmt.Errorf("%s is %v, and can only be read\nTo change its buckets: kv restore %s --dir <new directory>", name, kind, ui.Quoted(name))
	case ServerBackup:
		return fmt.Errorf("%s is %v, and can only be read\nTo change its bucket: kv import %s --dir <new directory>", name, kind, ui.Quoted(name))
	}
	return fmt.Errorf("%s is %v, and can only be read\nTo change its buckets: kv import %s --dir <new directory>", name, kind, ui.Quoted(name))
}

// AccountBackups returns the server backups in the subdirectories of dir.
func AccountBackups(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(dir, "*", "backup.json")) // no matches on error
	return ui.Converted(files, filepath.Dir)
}

// isServerBackup reports whether dir contains a backup from "nats backup stream".
func isServerBackup(dir string) bool { return paths.Exists(filepath.Join(dir, "backup.json")) }
