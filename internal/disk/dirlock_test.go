package disk_test

import (
	"io"
	"io/fs"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/dirlock"
	"github.com/revkv/kv/internal/disk/progress"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func acquire(t *testing.T, disk *crashfs.FS) *dirlock.Lock {
	t.Helper()
	lock, err := dirlock.Acquire(disk, "db", 0)
	require.NoError(t, err)
	require.NoError(t, lock.MarkOpen(func(write func() error) error { return write() }))
	return lock
}

func TestCleanShutdown(t *testing.T) {
	disk := crashfs.New()
	lock := acquire(t, disk)
	require.True(t, lock.WasClean())
	require.NoError(t, lock.Close())

	lock = acquire(t, disk)
	require.False(t, lock.WasClean())
	require.NoError(t, lock.MarkClean())
	require.NoError(t, lock.Close())

	lock = acquire(t, disk)
	require.True(t, lock.WasClean())
	require.NoError(t, lock.Close())
}

// A slowListing runs a function before it lists a directory.
type slowListing struct {
	*crashfs.FS
	meanwhile func()
}

func (s slowListing) List(dir string) ([]string, error) {
	s.meanwhile()
	return s.FS.List(dir)
}

func TestDirectoryThatIsInitializedDuringTheCheck(t *testing.T) {
	for _, hasEmptyLockFile := range []bool{false, true} {
		disk := crashfs.New()
		require.NoError(t, disk.MakeDir("db"))
		if hasEmptyLockFile {
			lock, err := disk.Lock("db/REVKV")
			require.NoError(t, err)
			require.NoError(t, lock.Close())
		}
		otherProcess := sync.OnceFunc(func() {
			lock := acquire(t, disk)
			require.NoError(t, disk.MakeDir("db/000001-bucket"))
			require.NoError(t, lock.Close())
		})
		lock, err := dirlock.Acquire(slowListing{disk, otherProcess}, "db", 0)
		require.NoError(t, err)
		require.NoError(t, lock.Close())
	}
}

func TestHasWriter(t *testing.T) {
	disk := crashfs.New()
	lock := acquire(t, disk)
	running, err := dirlock.HasWriter(disk, "db")
	require.NoError(t, err)
	require.True(t, running)

	require.NoError(t, lock.Close())
	running, err = dirlock.HasWriter(disk, "db")
	require.NoError(t, err)
	require.False(t, running)

	require.NoError(t, disk.Remove("db/REVKV"))
	_, err = dirlock.HasWriter(disk, "db")
	require.ErrorIs(t, err, fs.ErrNotExist, "a writer may hold the removed file")
	require.Empty(t, disk.Files(), "the probe creates nothing")
}

func TestCheckToken(t *testing.T) {
	disk := crashfs.New()
	lock := acquire(t, disk)
	require.NoError(t, lock.CheckToken())

	disk.Fail(disk.Calls()+1, syscall.EMFILE)
	err := lock.CheckToken()
	require.ErrorIs(t, err, syscall.EMFILE)
	require.NotErrorIs(t, err, store.ErrFailed)

	require.NoError(t, disk.Remove("db/REVKV"))
	require.NoError(t, lock.CheckToken())
	require.ErrorIs(t, lock.CheckPresent(), store.ErrDirectoryLost)

	other := acquire(t, disk)
	require.ErrorIs(t, lock.CheckToken(), store.ErrFailed)
	require.NoError(t, other.Close())
	require.NoError(t, lock.Close())
}

// A contestedDisk has locks that another process takes while they are converted to shared ones.
type contestedDisk struct{ *crashfs.FS }

func (d contestedDisk) Lock(name string) (io.Closer, error) {
	lock, err := d.FS.Lock(name)
	return contestedLock{lock}, err
}

type contestedLock struct{ io.Closer }

func (contestedLock) TryRLock() (bool, error) { return false, nil }

func TestExcludeWritersRisksAConversionOnlyAfterACrash(t *testing.T) {
	disk := crashfs.New()
	require.NoError(t, acquire(t, disk).Close())
	lock, err := dirlock.ExcludeWriters(contestedDisk{disk}, "db", 0)
	require.NoError(t, err)
	require.NoError(t, lock.Close())

	crashed := progress.NewWriter(disk, "db")
	crashed.Store(1, progress.NewPosition(1, progress.NewSalt(), 100))
	crashed.Close()
	_, err = dirlock.ExcludeWriters(contestedDisk{disk}, "db", 0)
	require.ErrorIs(t, err, store.ErrLocked)
	require.Empty(t, disk.Unclosed())
}
