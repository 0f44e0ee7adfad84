package vfstest

import (
	"io/fs"
	"path/filepath"

	"github.com/revkv/kv/store/filestore/vfs"
)

// nameCases test directories, names and locks.
var nameCases = []testCase{
	{
		name: "list", run: listNames,
		promise: "List returns exactly the names in a directory, in ascending order",
	},
	{
		name: "list/missing", run: listMissing,
		promise: "List returns fs.ErrNotExist for a missing directory, and an error for a file",
	},
	{
		name: "makedir", run: makeDir,
		promise: "MakeDir creates an empty directory, and returns fs.ErrNotExist if its parent is missing",
	},
	{
		name: "makedir/exists", run: makeDirExists,
		promise: "MakeDir returns fs.ErrExist for the name of a file or directory, and changes nothing",
	},
	{
		name: "paths", run: paths,
		promise: "a path can have dots and extra separators",
	},
	{
		name: "rename", run: rename,
		promise: "Rename moves a file to another name, in the same or another directory",
	},
	{
		name: "rename/replace", run: renameReplace,
		promise: "Rename replaces an existing file",
	},
	{
		name: "rename/same", run: renameSame,
		promise: "Rename of a file to its own name changes nothing",
	},
	{
		name: "rename/directory", run: renameDirectory,
		promise: "Rename of a directory keeps its files",
	},
	{
		name: "rename/missing", run: renameMissing,
		promise: "Rename of a missing file or into a missing directory returns fs.ErrNotExist, " +
			"and changes nothing",
	},
	{
		name: "rename/onto directory", run: renameOnto,
		promise: "Rename never replaces a directory, replaces a file by a directory, or moves a " +
			"directory into itself",
	},
	{
		name: "rename/open", run: renameOpen,
		promise: "an open file stays the same file after Rename",
	},
	{
		name: "remove", run: remove,
		promise: "Remove removes a file or an empty directory",
	},
	{
		name: "remove/rejected", run: removeRejected,
		promise: "Remove returns fs.ErrNotExist for a missing name and an error for a directory " +
			"that is not empty, and changes nothing",
	},
	{
		name: "remove/again", run: removeAgain,
		promise: "a new file with the name of a removed one is empty",
	},
	{
		name: "syncdir", run: syncDir,
		promise: "SyncDir changes no names",
	},
	{
		name: "lock", run: lock,
		promise: "Lock returns vfs.ErrLocked for a locked file, and for no other file, until the " +
			"Closer is closed",
	},
	{
		name: "lock/file", run: lockFile,
		promise: "Lock creates a missing file in an existing directory, and the file stays",
	},
}

func listNames(r *trial) {
	r.wantList("")
	for _, name := range []string{"b", "a", "c.d", "C", "10", "9"} {
		r.put(name, "")
	}
	r.makeDir("aa")
	r.put("aa/x", "")
	r.wantList("", "10", "9", "C", "a", "aa", "b", "c.d")
	r.wantList("aa", "x")
}

func listMissing(r *trial) {
	_, err := r.files.List(r.path("none"))
	r.wantErr(err, fs.ErrNotExist, "list a directory that does not exist")
	r.put("file", "x")
	_, err = r.files.List(r.path("file"))
	r.wantAnyErr(err, "list a file")
}

func makeDir(r *trial) {
	r.makeDir("a")
	r.wantList("", "a")
	r.wantList("a")
	r.makeDir("a/b")
	r.wantList("a", "b")
	r.wantErr(r.files.MakeDir(r.path("c/d")), fs.ErrNotExist, "make a directory in a missing one")
	r.wantList("", "a")
}

func makeDirExists(r *trial) {
	r.makeDir("a")
	r.put("a/x", "1")
	r.put("file", "2")
	r.wantErr(r.files.MakeDir(r.path("a")), fs.ErrExist, "make a directory that exists")
	r.wantErr(r.files.MakeDir(r.path("file")), fs.ErrExist, "make a directory with the name of a file")
	r.wantFile("a/x", "1")
	r.wantFile("file", "2")
}

func paths(r *trial) {
	const sep = string(filepath.Separator)
	r.makeDir("a")
	r.put("a/x", "1")
	for _, name := range []string{"a//x", "a/./x", "a/../a/x"} {
		f, err := r.files.Open(r.dir + sep + filepath.FromSlash(name)) // r.path would clean it
		r.wantBytes(keep(r, f, err), "1")
	}
	names, err := r.files.List(r.dir + sep + "a" + sep)
	r.must(err, "list")
	if len(names) != 1 {
		r.Fatalf("with a separator at the end the names are %q", names)
	}
}

func rename(r *trial) {
	r.put("a", "1")
	r.must(r.files.Rename(r.path("a"), r.path("b")), "rename")
	r.wantList("", "b")
	r.wantFile("b", "1")
	r.makeDir("d")
	r.must(r.files.Rename(r.path("b"), r.path("d/c")), "rename into another directory")
	r.wantList("", "d")
	r.wantFile("d/c", "1")
}

func renameReplace(r *trial) {
	r.put("a", "new")
	r.put("b", "old one")
	r.must(r.files.Rename(r.path("a"), r.path("b")), "rename")
	r.wantList("", "b")
	r.wantFile("b", "new")
}

func renameSame(r *trial) {
	r.put("a", "1")
	r.must(r.files.Rename(r.path("a"), r.path("a")), "rename")
	r.wantList("", "a")
	r.wantFile("a", "1")
}

func renameDirectory(r *trial) {
	r.makeDir("a")
	r.makeDir("a/b")
	r.put("a/b/x", "1")
	r.must(r.files.Rename(r.path("a"), r.path("c")), "rename")
	r.wantList("", "c")
	r.wantFile("c/b/x", "1")
}

func renameMissing(r *trial) {
	r.put("a", "1")
	r.wantErr(r.files.Rename(r.path("none"), r.path("a")), fs.ErrNotExist, "rename a missing file")
	r.wantErr(r.files.Rename(r.path("a"), r.path("none/a")), fs.ErrNotExist, "rename into a missing directory")
	r.wantList("", "a")
	r.wantFile("a", "1")
}

func renameOnto(r *trial) {
	r.put("a", "1")
	r.makeDir("d")
	r.makeDir("empty")
	r.wantAnyErr(r.files.Rename(r.path("a"), r.path("empty")), "rename a file to the name of a directory")
	r.wantAnyErr(r.files.Rename(r.path("d"), r.path("a")), "rename a directory to the name of a file")
	r.wantAnyErr(r.files.Rename(r.path("d"), r.path("d/d")), "rename a directory into itself")
	r.wantList("", "a", "d", "empty")
	r.wantList("d")
	r.wantFile("a", "1")
}

func renameOpen(r *trial) {
	f := r.created("a", "1")
	r.must(r.files.Rename(r.path("a"), r.path("b")), "rename")
	r.put("a", "other")
	r.write(f, "2", 1)
	r.wantBytes(f, "12")
	r.wantFile("b", "12")
	r.wantFile("a", "other")
}

func remove(r *trial) {
	r.makeDir("d")
	r.put("d/a", "1")
	r.put("d/b", "2")
	r.must(r.files.Remove(r.path("d/a")), "remove a file")
	r.wantList("d", "b")
	r.must(r.files.Remove(r.path("d/b")), "remove a file")
	r.must(r.files.Remove(r.path("d")), "remove a directory")
	r.wantList("")
}

func removeRejected(r *trial) {
	r.makeDir("d")
	r.put("d/a", "1")
	r.wantErr(r.files.Remove(r.path("none")), fs.ErrNotExist, "remove a name that does not exist")
	r.wantErr(r.files.Remove(r.path("none/a")), fs.ErrNotExist, "remove a name in a directory that does not exist")
	r.wantAnyErr(r.files.Remove(r.path("d")), "remove a directory that is not empty")
	r.wantFile("d/a", "1")
}

func removeAgain(r *trial) {
	r.put("a", "1")
	r.must(r.files.Remove(r.path("a")), "remove")
	r.put("a", "")
	r.wantFile("a", "")
}

func syncDir(r *trial) {
	r.makeDir("d")
	r.put("d/a", "1")
	r.put("d/b", "2")
	r.must(r.files.Rename(r.path("d/a"), r.path("d/c")), "rename")
	r.must(r.files.Remove(r.path("d/b")), "remove")
	for range 2 {
		r.must(vfs.SyncDir(r.files, r.path("d")), "sync the directory")
		r.must(vfs.SyncDir(r.files, r.dir), "sync the directory above")
	}
	r.wantList("d", "c")
	r.wantFile("d/c", "1")
}

func lock(r *trial) {
	first, err := r.files.Lock(r.path("lock"))
	keep(r, first, err)
	for range 2 {
		_, err = r.files.Lock(r.path("lock"))
		r.wantErr(err, vfs.ErrLocked, "lock a locked file")
	}
	other, err := r.files.Lock(r.path("other"))
	keep(r, other, err)
	r.must(first.Close(), "unlock")
	again, err := r.files.Lock(r.path("lock"))
	keep(r, again, err)
	_, err = r.files.Lock(r.path("lock"))
	r.wantErr(err, vfs.ErrLocked, "lock a file that was locked again")
	r.must(first.Close(), "close a Closer again")
	_, err = r.files.Lock(r.path("lock"))
	r.wantErr(err, vfs.ErrLocked, "lock a locked file after a second Close of an earlier lock")
}

func lockFile(r *trial) {
	_, err := r.files.Lock(r.path("none/lock"))
	r.wantErr(err, fs.ErrNotExist, "lock in a directory that does not exist")
	r.wantList("")
	l, err := r.files.Lock(r.path("lock"))
	keep(r, l, err)
	r.wantList("", "lock")
	r.must(l.Close(), "unlock")
	r.wantList("", "lock")
}
