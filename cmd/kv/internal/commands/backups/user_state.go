package backups

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	repo "github.com/revkv/kv/internal/outer/repository"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A userNote is a fact about a repository that can be stored neither there nor with its database. It
// is a line of a file in the state directory of the user. Without a writable home, it is never recorded.
type userNote struct{ file, entry string }

// newUserNote returns the note for a repository at its present path, and for the given circumstances.
// All projects of a user share the file, so the note must not apply to a copy, or to other circumstances.
func newUserNote(file, repository string, circumstances ...any) userNote {
	root, _ := filepath.Abs(repository) // opening the repository reports the error
	return userNote{file, fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(nil, root, circumstances)))}
}

func (n userNote) exists() bool {
	path, err := n.path()
	return err == nil && repo.Memo{FS: vfs.OS{}, Path: path}.Has(n.entry)
}

func (n userNote) record() {
	if path, err := n.path(); err == nil && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		repo.Memo{FS: vfs.OS{}, Path: path}.Add(n.entry)
	}
}

func (n userNote) path() (string, error) {
	if base := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(base) { // the XDG specification ignores a relative one
		return filepath.Join(base, "kv", n.file), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state", "kv", n.file), err
}
