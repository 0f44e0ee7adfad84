package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// Resolve implements FS.
func (OS) Resolve(path string) (string, error) {
	if !filepath.IsAbs(path) {
		dir, err := os.Getwd()
		if err != nil {
			return "", err
		}
		path = dir + string(filepath.Separator) + path // Join would remove a/.. even if a is a link
	}
	if runtime.GOOS == "windows" {
		path = followJunctions(path)
	}
	return resolve(path)
}

// followJunctions replaces the junctions and mounted volumes in an absolute path with their targets.
// filepath.EvalSymlinks and os.Lstat take them for irregular files. It also follows absolute
// symbolic links, which can lead to a junction.
func followJunctions(path string) string {
	const separator = string(filepath.Separator)
	parent, name := splitLast(path)
	if parent == "" || name == "" {
		return path
	}
	path = strings.TrimSuffix(followJunctions(parent), separator) + separator + name
	target, err := os.Readlink(path)
	// A loop leads to no file. The target of a junction on a network share is a path of the server.
	if err != nil || !filepath.IsAbs(target) || !leadToSameFile(path, target) {
		return path
	}
	return followJunctions(target)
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
