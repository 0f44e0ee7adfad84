package backups

import (
	"os"
	"path/filepath"

	repo "github.com/revkv/kv/internal/outer/repository"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A userMemo names a list in the state directory of the user. It has facts that can be stored neither
// with a database nor in a repository. Without a writable home directory, it stays empty.
type userMemo string

const (
	serverRepositories userMemo = "repositories" // the repositories of "kv backup --server"
	clearedSearches    userMemo = "verified"     // the searches of "kv verify --max-age" that found no loss
)

func (m userMemo) has(entry string) bool {
	path, err := m.path()
	return err == nil && repo.Memo{FS: vfs.OS{}, Path: path}.Has(entry)
}

func (m userMemo) add(entry string) {
	if path, err := m.path(); err == nil && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		repo.Memo{FS: vfs.OS{}, Path: path}.Add(entry)
	}
}

func (m userMemo) path() (string, error) {
	if base := os.Getenv("XDG_STATE_HOME"); base != "" {
		return filepath.Join(base, "kv", string(m)), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state", "kv", string(m)), err
}
