package filestore_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// empty removes everything in a directory, but not the directory itself: it can be a mounted volume.
func empty(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
}

// If a directory is emptied while it is open, it belongs to whoever opens it next, even if that has
// the same process number. The older opening changes nothing from then on, not even when it closes.
func TestEmptiedDirectory(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not remove the lock file of an open directory")
	}
	for name, write := range map[string]func(*bucket) error{
		"create": func(b *bucket) error { _, err := b.backend.Create("jobs", nil); return err },
		"delete": func(b *bucket) error { return b.backend.Delete("b") },
		"configure": func(b *bucket) error {
			return b.backend.Configure("b", []byte("old"))
		},
		"append": func(b *bucket) (err error) {
			for revision := b.Newest() + 1; err == nil && revision < 1000; revision++ {
				err = b.Append([]store.Record{{Revision: revision, Operation: store.Put, Key: "k", Value: make([]byte, 500)}}, nil)
			}
			return err
		},
		"close": func(b *bucket) error { return b.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			old := newBucket(t, filestore.Options{FS: unsynced{}, SegmentSize: 1 << 14})
			old.overwrite(100, 5, 500)
			require.NoError(t, old.ValueReader.(store.Compacter).Compact(t.Context())) // or it writes during empty
			empty(t, old.dir)

			now := open(t, old.dir, old.opts)
			jobs := create(t, now, "b")
			require.NoError(t, jobs.Append([]store.Record{{Revision: 1, Operation: store.Put, Key: "k"}}, nil))
			before := files(t, old.dir)

			err := write(old)
			require.ErrorIs(t, err, store.ErrFailed)
			require.ErrorIs(t, err, store.ErrDirectoryLost)
			require.ErrorIs(t, err, store.ErrLocked)
			_ = old.backend.Close()
			require.Equal(t, before, files(t, old.dir))

			require.NoError(t, jobs.Append([]store.Record{{Revision: 2, Operation: store.Put, Key: "k"}}, nil))
			require.NoError(t, now.Close())
			require.Len(t, mustRead(t, old.dir, old.opts)["b"].Records, 2)
		})
	}
}

// In another container, the process that has a directory open can have the number of this one.
func TestLockedByAnotherContainer(t *testing.T) {
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	locked := func() *store.LockedError {
		_, err := filestore.Open(b.dir, filestore.Options{})
		var locked *store.LockedError
		require.ErrorAs(t, err, &locked)
		return locked
	}
	require.Equal(t, &store.LockedError{Dir: b.dir, PID: os.Getpid()}, locked())

	marker := filepath.Join(b.dir, format.MarkerName)
	require.NoError(t, os.WriteFile(marker, format.OpenMarker(os.Getpid(), "ANOTHERCONTAINER"), 0o600))
	require.Equal(t, &store.LockedError{Dir: b.dir, PID: os.Getpid(), Elsewhere: true}, locked())
}

// An older opening without writes closes without an error, but leaves the token of the new writer.
func TestEmptiedDirectoryWithoutWrites(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not remove the lock file of an open directory")
	}
	old := newBucket(t, filestore.Options{FS: unsynced{}})
	empty(t, old.dir)
	now := open(t, old.dir, old.opts)
	before := files(t, old.dir)
	require.NoError(t, old.backend.Close())
	require.Equal(t, before, files(t, old.dir))
	require.NoError(t, now.Close())
}
