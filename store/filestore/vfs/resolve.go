package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// maxLinks is how many links Windows follows in a path.
const maxLinks = 63

// Resolve implements FS.
func (OS) Resolve(path string) (string, error) {
	path, err := absolute(path)
	if err != nil {
		return "", err
	}
	if runtime.GOOS == "windows" {
		return resolveWithJunctions(path)
	}
	return resolve(path)
}

// absolute is filepath.Abs, but does not clean a relative path. That would remove a/.. even if a is
// a link.
func absolute(path string) (string, error) {
	if filepath.IsAbs(path) {
		return path, nil
	}
	// On Windows, /data and C:data are not absolute, but do not begin at the working directory.
	if filepath.VolumeName(path) != "" || path != "" && os.IsPathSeparator(path[0]) {
		return filepath.Abs(path)
	}
	dir, err := os.Getwd()
	return dir + string(filepath.Separator) + path, err
}

// resolveWithJunctions is resolve, and then follows junctions. In that order, junction\.. is the
// directory that has the junction, as it is for Windows. It keeps the junctions if their target
// cannot be resolved, which takes the right to list each of its parents.
func resolveWithJunctions(path string) (string, error) {
	resolved, err := resolve(path)
	if err == nil {
		path = resolved
	}
	if target, targetErr := resolve(followJunctions(path, maxLinks)); targetErr == nil {
		return target, nil
	}
	return resolved, err
}

// followJunctions replaces the junctions and mounted volumes in an absolute path with their targets.
// filepath.EvalSymlinks and os.Lstat take them for irregular files. It also follows absolute
// symbolic links, which can lead to a junction. A chain ends after limit links.
func followJunctions(path string, limit int) string {
	const separator = string(filepath.Separator)
	parent, name := splitLast(path)
	if parent == "" || name == "" || limit == 0 {
		return path
	}
	path = strings.TrimSuffix(followJunctions(parent, limit), separator) + separator + name
	target, err := os.Readlink(path)
	// The target of a junction on a network share is a path of the server. Here that path can be
	// another directory, or a link back to the share.
	if err != nil || !filepath.IsAbs(target) || !leadToSameFile(path, target) {
		return path
	}
	return followJunctions(target, limit-1)
}

func leadToSameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// splitLast splits a path before its last element, and ignores trailing separators.
func splitLast(path string) (parent, name string) {
	return filepath.Split(strings.TrimRight(filepath.FromSlash(path), string(filepath.Separator)))
}

// resolve follows the links in the existing part of a path.
func resolve(path string) (string, error) {
	resolved, err := filepath.EvalSymlinks(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return resolved, err
	}
	parent, name := splitLast(path)
	if parent == "" || name == "" {
		return "", err
	}
	if info, linkErr := os.Lstat(path); linkErr == nil && info.Mode()&fs.ModeSymlink != 0 {
		return "", err // a dangling link
	}
	parent, err = resolve(parent)
	return filepath.Join(parent, name), err
}
