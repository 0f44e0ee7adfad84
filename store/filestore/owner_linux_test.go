package filestore_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// requireAccess requires the owner, the group and the permissions of all files in a directory.
// Directories have the same permissions, and execution.
func requireAccess(t *testing.T, dir string, uid, gid uint32, perm fs.FileMode) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		require.NoError(t, err)
		want := perm
		if d.IsDir() {
			want |= perm >> 2 & 0o110
		}
		require.Equal(t, want, info.Mode().Perm(), path)
		stat := info.Sys().(*syscall.Stat_t)
		require.Equal(t, [2]uint32{uid, gid}, [2]uint32{stat.Uid, stat.Gid}, path)
		return nil
	}))
}

// rewrite opens a directory, writes to a bucket and closes the directory.
func rewrite(t *testing.T, dir string, fsys vfs.FS) {
	t.Helper()
	b := &bucket{TB: t, want: map[uint64]store.Record{}}
	backend := open(t, dir, filestore.Options{FS: fsys, Sync: filestore.SyncNever(), SegmentSize: filestore.MinSegmentSize})
	log, err := backend.Open("b")
	if errors.Is(err, store.ErrNotFound) {
		log, err = backend.Create("b", nil)
	}
	require.NoError(t, err)
	b.ValueReader = log.(store.ValueReader)
	b.newest = b.Newest()
	b.overwrite(50, 10, 300)
	require.NoError(t, backend.Configure("b", []byte("new")))
	require.NoError(t, backend.Close())
}

// When root writes to the directory of a service, the files belong to the service.
func TestOwners(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can change owners")
	}
	const uid, gid = 1234, 2345
	service := t.TempDir()
	require.NoError(t, os.Chown(service, uid, gid))
	require.NoError(t, os.Chmod(service, 0o700))
	for range 2 { // a new directory, and an existing one
		rewrite(t, filepath.Join(service, "db"), nil)
		requireAccess(t, service, uid, gid, 0o600)
	}
}

// With vfs.OS.Group the group can access all files, also after writes of programs without it.
func TestGroupAccess(t *testing.T) {
	testsize.SkipUnlessFull(t)
	defer syscall.Umask(syscall.Umask(0o077))
	uid, gid := uint32(os.Getuid()), uint32(os.Getgid())
	dir := filepath.Join(t.TempDir(), "db")
	rewrite(t, dir, nil)
	requireAccess(t, dir, uid, gid, 0o600)
	rewrite(t, dir, vfs.OS{Group: true})
	requireAccess(t, dir, uid, gid, 0o660)
	rewrite(t, dir, nil)
	requireAccess(t, dir, uid, gid, 0o660)

	dir += "2"
	rewrite(t, dir, vfs.OS{Group: true})
	requireAccess(t, dir, uid, gid, 0o660)
}
