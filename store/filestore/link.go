package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A givenPath is the path of a directory as the program has spelled it, with its symbolic links.
type givenPath struct {
	path       string
	workingDir string       // if path is relative
	firstRoute func() route // as it was at the first call
}

func newGivenPath(path string) givenPath {
	workingDir := workingDirOf(path)
	firstRoute := sync.OnceValue(func() route {
		r := route{}
		r.follow(filepath.Join(workingDir, path))
		return r
	})
	return givenPath{path: path, workingDir: workingDir, firstRoute: firstRoute}
}

// workingDirOf returns the directory at which a relative path begins, or "".
func workingDirOf(path string) string {
	if filepath.IsAbs(path) {
		return ""
	}
	dir, _ := os.Getwd()
	return dir
}

// checkLeadsTo returns an error if a link in the path has been switched from dir to another
// directory, which matches store.ErrDirectoryLost, or into one that is private. A path that leads
// nowhere proves nothing. Neither does a loss of access to its earlier route, or a relative path after
// a change of the working directory.
func (p givenPath) checkLeadsTo(fsys vfs.FS, dir string) error {
	if workingDirOf(p.path) != p.workingDir {
		return nil
	}
	known := p.firstRoute()
	now, err := fsys.Resolve(p.path)
	if known.isLeftBy(err) {
		return fmt.Errorf("check that %s still leads to %s: %w", p.path, dir, err)
	}
	if err != nil || now == dir {
		return nil
	}
	if _, err := fsys.List(now); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("%w: %s now leads to %s instead of %s, so restart the backup", store.ErrDirectoryLost, p.path, now, dir)
}

// A route is the set of directories and links that the resolution of a path visits.
type route map[string]bool

// follow adds an absolute path, its parents, and the targets of the links among them.
func (r route) follow(path string) {
	parent := filepath.Dir(path)
	if parent == path {
		return
	}
	r.follow(parent)
	parent, err := filepath.EvalSymlinks(parent)
	if err != nil {
		return
	}
	name := filepath.Join(parent, filepath.Base(path))
	if r[name] {
		return
	}
	r[name] = true
	target, err := os.Readlink(name)
	if err != nil { // it is no link
		return
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(parent, target)
	}
	r.follow(filepath.Clean(target))
}

// isLeftBy reports whether an error denies access to a file that is not on the route.
func (r route) isLeftBy(err error) bool {
	denied, ok := errors.AsType[*fs.PathError](err)
	return ok && errors.Is(denied, fs.ErrPermission) && !r[denied.Path]
}
