package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A givenPath is the path of a directory as the program has spelled it, with its symbolic links.
type givenPath struct {
	path       string
	workingDir string // if path is relative
}

func newGivenPath(path string) givenPath {
	p := givenPath{path: path}
	if !filepath.IsAbs(path) {
		p.workingDir, _ = os.Getwd()
	}
	return p
}

// checkLeadsTo returns an error that matches store.ErrDirectoryLost if a link in the path has been
// switched from dir to another directory. A path that leads nowhere proves nothing, and neither does
// a link that cannot be reached, or a relative path after a change of the working directory.
func (p givenPath) checkLeadsTo(fsys vfs.FS, dir string) error {
	if newGivenPath(p.path) != p {
		return nil
	}
	now, err := fsys.Resolve(p.path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR), p.isDeniedBeforeLink(err):
		return nil
	case err != nil:
		return fmt.Errorf("check that %s still leads to %s: %w", p.path, dir, err)
	case now == dir:
		return nil
	}
	if _, err := fsys.List(now); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("%w: %s now leads to %s instead of %s, so restart the backup", store.ErrDirectoryLost, p.path, now, dir)
}

// isDeniedBeforeLink reports whether an error of Resolve denies access to a part of the path as it
// is spelled. After a link, the error names a part of its target instead.
func (p givenPath) isDeniedBeforeLink(err error) bool {
	denied, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(denied, fs.ErrPermission) {
		return false
	}
	rest, err := filepath.Rel(denied.Path, filepath.Join(p.workingDir, p.path))
	return err == nil && filepath.IsLocal(rest)
}
