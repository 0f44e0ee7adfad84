package output

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/internal/disk/format"
)

// ShareLikeDatabase lets the group of the database read new files and directories, if that group
// can read the database.
func ShareLikeDatabase(env *cli.Env, names ...string) error {
	const groupRead, groupSearch = 0o040, 0o010
	if env.OnServer() {
		return nil
	}
	database, err := os.Stat(filepath.Join(env.Where(), format.MarkerName)) // its mode records kv.GroupAccess
	if err != nil || database.Mode()&groupRead == 0 {
		return nil
	}
	group, ok := paths.GroupOf(database)
	if !ok {
		return nil
	}
	for _, path := range names {
		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		mode := info.Mode().Perm() | groupRead
		if info.IsDir() {
			mode |= groupSearch
		}
		if current, _ := paths.GroupOf(info); current != group { // a seccomp filter can forbid any chown
			err = os.Lchown(path, -1, group)
		}
		if err == nil {
			err = os.Chmod(path, mode)
		}
		// The file stays private if the user is not in the group, or the file system has no owners.
		if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	return nil
}
