package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A givenPath is the path of a directory as the program has spelled it, with its symbolic links.
type givenPath struct {
	path       string
	workingDir string // if path is relative
	route      route  // when the directory was opened; empty if the cleaned path is the directory itself
}

// newGivenPath returns a path that has just led to dir.
func newGivenPath(path, dir string) *givenPath {
	p := &givenPath{path: path, workingDir: workingDirOf(path), route: route{}}
	absolute := joinUncleaned(p.workingDir, path)
	if isPartlyAbsolute(path) {
		absolute, _ = filepath.Abs(path) // Resolve has just succeeded
	}
	if filepath.Clean(absolute) != dir {
		p.route.follow(absolute)
	}
	return p
}

// workingDirOf returns the directory at which a relative path begins, or "".
func workingDirOf(path string) string {
	if filepath.IsAbs(path) {
		return ""
	}
	dir, _ := os.Getwd()
	return dir
}

// checkLeadsTo fails if a link in the path has been switched away from dir. If the path leads to
// another directory, the error matches store.ErrDirectoryLost. If it had links when it was opened,
// and access is now denied to a file outside that route, the error matches fs.ErrPermission. Other
// failures to resolve the path prove no switch. A relative path is not checked after a change of the
// working directory.
func (p *givenPath) checkLeadsTo(fsys vfs.FS, dir string) error {
	if workingDirOf(p.path) != p.workingDir {
		return nil
	}
	now, err := fsys.Resolve(p.path)
	if p.route.isLeftBy(err) {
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
	parent, base := filepath.Split(strings.TrimRight(filepath.FromSlash(path), string(filepath.Separator)))
	if parent == "" || base == "" {
		return
	}
	r.follow(parent)
	parent, err := filepath.EvalSymlinks(parent)
	if err != nil {
		return
	}
	name := filepath.Join(parent, base)
	if r[name] {
		return
	}
	r[name] = true
	if target, err := os.Readlink(name); err == nil {
		r.follow(joinUncleaned(parent, target))
	}
}

// joinUncleaned makes a path absolute. filepath.Join would remove a/.. even if a is a link.
func joinUncleaned(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return dir + string(filepath.Separator) + path
}

// isLeftBy reports whether an error denies access to a file that is not on a known route.
func (r route) isLeftBy(err error) bool {
	denied, ok := errors.AsType[*fs.PathError](err)
	return ok && errors.Is(denied, fs.ErrPermission) && len(r) > 0 && !r[denied.Path]
}
