package vfstest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"testing"

	"github.com/revkv/kv/store/filestore/vfs"
)

// A trial is a running case: a file system, an empty directory and the open files. Names are paths
// in the directory.
type trial struct {
	testing.TB
	files vfs.FS
	dir   string
	open  []io.Closer
}

// path returns the path of a name.
func (r *trial) path(name string) string { return filepath.Join(r.dir, filepath.FromSlash(name)) }

// close closes all open files, because some systems cannot remove a directory with open files.
func (r *trial) close() {
	for _, c := range r.open {
		_ = c.Close() // the case may have closed it
	}
}

// keep returns an opened file, and closes it at the end of the case.
func keep[C io.Closer](r *trial, c C, err error) C {
	r.Helper()
	r.must(err, "open")
	r.open = append(r.open, c)
	return c
}

// opened opens a file for reading.
func (r *trial) opened(name string) vfs.File {
	r.Helper()
	f, err := r.files.Open(r.path(name))
	return keep(r, f, err)
}

// writable opens an existing file for writing.
func (r *trial) writable(name string) vfs.File {
	r.Helper()
	f, err := r.files.OpenWrite(r.path(name))
	return keep(r, f, err)
}

// created creates a file with the given bytes, and leaves it open.
func (r *trial) created(name, data string) vfs.File {
	r.Helper()
	f, err := r.files.Create(r.path(name))
	keep(r, f, err)
	r.write(f, data, 0)
	return f
}

// put creates a file with the given bytes, and closes it.
func (r *trial) put(name, data string) {
	r.Helper()
	r.must(r.created(name, data).Close(), "close")
}

// makeDir creates a directory.
func (r *trial) makeDir(name string) {
	r.Helper()
	r.must(r.files.MakeDir(r.path(name)), "make directory %s", name)
}

func (r *trial) write(f vfs.File, data string, off int64) {
	r.Helper()
	n, err := f.WriteAt([]byte(data), off)
	r.must(err, "write %d bytes at %d", len(data), off)
	if n != len(data) {
		r.Fatalf("a write of %d bytes without an error returns %d", len(data), n)
	}
}

// wantBytes fails unless Size and ReadAt return the given bytes for an open file.
func (r *trial) wantBytes(f vfs.File, want string) {
	r.Helper()
	size, err := f.Size()
	r.must(err, "size")
	if size != int64(len(want)) {
		r.Fatalf("the size is %d, want %d", size, len(want))
	}
	r.wantRead(f, 0, len(want), want)
}

// wantRead fails unless reading n bytes returns want. If want is shorter than n, the error must be
// io.EOF.
func (r *trial) wantRead(f vfs.File, off int64, n int, want string) {
	r.Helper()
	p := bytes.Repeat([]byte{0xff}, n)
	read, err := f.ReadAt(p, off)
	if n > len(want) {
		if err != io.EOF {
			r.Fatalf("reading %d bytes at %d: the error is %v, want io.EOF", n, off, err)
		}
	} else if err != io.EOF {
		r.must(err, "read %d bytes at %d", n, off)
	}
	if string(p[:read]) != want {
		r.Fatalf("reading %d bytes at %d gives %s, want %s", n, off, brief(string(p[:read])), brief(want))
	}
}

// wantFile fails unless the file exists and has the given bytes.
func (r *trial) wantFile(name, want string) {
	r.Helper()
	f := r.opened(name)
	r.wantBytes(f, want)
	r.must(f.Close(), "close")
}

// wantList fails unless the directory has exactly the given names.
func (r *trial) wantList(dir string, want ...string) {
	r.Helper()
	names, err := r.files.List(r.path(dir))
	r.must(err, "list %s", dir)
	if !slices.Equal(names, want) {
		r.Fatalf("the names are %q, want %q", names, want)
	}
}

// must fails if err is not nil.
func (r *trial) must(err error, what string, args ...any) {
	r.Helper()
	if err != nil {
		r.Fatalf(what+": %v", append(args, err)...)
	}
}

// wantErr fails unless err matches want.
func (r *trial) wantErr(err, want error, what string, args ...any) {
	r.Helper()
	if !errors.Is(err, want) {
		r.Fatalf(what+": the error is %v, want %v", append(args, err, want)...)
	}
}

// wantAnyErr fails if err is nil.
func (r *trial) wantAnyErr(err error, what string, args ...any) {
	r.Helper()
	if err == nil {
		r.Fatalf(what+": expected an error", args...)
	}
}

// brief quotes a string, and shortens a long one.
func brief(data string) string {
	const limit = 40
	if len(data) > limit {
		return fmt.Sprintf("%q... (%d bytes)", data[:limit], len(data))
	}
	return fmt.Sprintf("%q", data)
}
