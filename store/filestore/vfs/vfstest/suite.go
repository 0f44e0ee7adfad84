// Package vfstest tests implementations of package vfs.
//
// [Run] has a case for each promise that can be tested with calls. Durability cannot: package
// crashfs tests whether a program relies on more than package vfs promises.
//
//	func TestFS(t *testing.T) {
//		vfstest.Run(t, func(t testing.TB) (vfs.FS, string) { return vfs.OS{}, t.TempDir() })
//	}
package vfstest

import (
	"slices"
	"testing"

	"github.com/revkv/kv/store/filestore/vfs"
)

// Run tests an implementation. newDir returns a file system and an empty directory for each case.
func Run(t *testing.T, newDir func(testing.TB) (files vfs.FS, dir string)) {
	for i := range cases {
		c := &cases[i]
		t.Run(c.name, func(t *testing.T) {
			files, dir := newDir(t)
			c.check(t, files, dir)
		})
	}
}

// A testCase tests one promise.
type testCase struct {
	name    string
	promise string // printed if the case fails
	run     func(*trial)
}

var cases = slices.Concat(nameCases, byteCases)

// check runs the case in an empty directory.
func (c *testCase) check(t testing.TB, files vfs.FS, dir string) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("the promise is: %s", c.promise)
		}
	}()
	r := &trial{TB: t, files: files, dir: dir}
	defer r.close()
	c.run(r)
}
