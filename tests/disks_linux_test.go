package tests_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/vfstest"
	"github.com/revkv/kv/store/storetest"
)

// All file systems keep the promises of packages vfs and store.
func TestDisksPromises(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *realDisk) {
		n := 0
		newDir := func() string {
			n++
			return filepath.Join(d.dir, fmt.Sprint(n))
		}
		t.Run("vfs", func(t *testing.T) {
			if slices.Contains(d.kind.mount, withoutCase) {
				t.Skip("List returns other names")
			}
			vfstest.Run(t, func(t testing.TB) (vfs.FS, string) {
				dir := newDir()
				require.NoError(t, os.Mkdir(dir, 0o700))
				return vfs.OS{}, dir
			})
		})
		t.Run("store", func(t *testing.T) {
			storetest.Run(t, func(t testing.TB) storetest.Place {
				dir := newDir()
				t.Cleanup(func() { _ = os.RemoveAll(dir) }) // each has a reserve
				return func() (store.Backend, error) { return filestore.Open(dir, filestore.Options{}) }
			})
		})
	})
}

func openOnDisk(t *testing.T, d *realDisk, config kv.Config, opts ...kv.OpenOption) (*kv.DB, *kv.Bucket) {
	t.Helper()
	db, err := kv.Open(filepath.Join(d.dir, "db"), opts...)
	require.NoError(t, err)
	b, err := db.CreateOrUpdateBucket(t.Context(), config)
	require.NoError(t, err)
	return db, b
}

// fillBucket puts values under new keys until the first error. It returns their number.
func fillBucket(t *testing.T, b *kv.Bucket, size int) (int, error) {
	for n := 0; ; n++ {
		if _, err := b.Put(t.Context(), fmt.Sprint("k", n), numbered(n, size)); err != nil {
			return n, err
		}
	}
}

func numbered(n, size int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%09d,", n), size/10) }

// Values that expire make space for new ones, however full the disk was.
func TestDisksFullOfExpiredValues(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *realDisk) { fillAndExpire(t, d, kv.SyncNever()) })
	t.Run("btrfs at a sync", func(t *testing.T) { fillAndExpire(t, newDisk(t, "btrfs", 0), kv.SyncEvery(time.Second)) })
}

func fillAndExpire(t *testing.T, d *realDisk, policy kv.OpenOption) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = time.Minute
		db, b := openOnDisk(t, d, kv.Config{Bucket: "cache", TTL: ttl}, policy)
		first := 0
		for round := range 4 {
			n, err := fillBucket(t, b, 50_000)
			require.ErrorIs(t, err, kv.ErrNotWritten)
			require.ErrorIs(t, err, syscall.ENOSPC)
			if first == 0 {
				first = n
			}
			require.Greater(t, n, first/2, "round %d", round)
			if round%2 == 1 {
				require.NoError(t, db.Close())
				db, b = openOnDisk(t, d, kv.Config{Bucket: "cache", TTL: ttl}, policy)
			}
			time.Sleep(2 * ttl)
		}
		require.NoError(t, db.Close())
	})
}

// Keys can be overwritten for ever if the disk has three times the space of the live values.
func TestDisksOverwritten(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *realDisk) {
		var space syscall.Statfs_t
		require.NoError(t, syscall.Statfs(d.dir, &space))
		const size = 20_000
		keys := int(space.Bavail) * int(space.Frsize) / 3 / size
		db, b := openOnDisk(t, d, kv.Config{Bucket: "b"}, kv.SyncNever())
		for n := range 5 * keys {
			_, err := b.Put(t.Context(), fmt.Sprint("k", n%keys), numbered(n, size))
			require.NoError(t, err, "write %d of %d keys", n, keys)
		}
		require.NoError(t, db.Close())
	})
}

// fillRealDisk fills the disk like another program, and returns the file.
func fillRealDisk(t *testing.T, d *realDisk) string {
	f, err := os.Create(filepath.Join(d.dir, "ballast"))
	require.NoError(t, err)
	for err == nil {
		_, err = f.Write(make([]byte, 64<<10))
	}
	for err = error(nil); err == nil; {
		_, err = f.Write(make([]byte, 100))
	}
	_ = f.Sync()
	require.NoError(t, f.Close())
	return f.Name()
}

// Another program has filled the disk, and the service starts again. It can delete keys and buckets, and
// change configurations.
func TestDisksStartOnFullDisk(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *realDisk) {
		db, b := openOnDisk(t, d, kv.Config{Bucket: "b"})
		for n := range 100 {
			_, err := b.Put(t.Context(), fmt.Sprint("k", n), numbered(n, 1000))
			require.NoError(t, err)
		}
		require.NoError(t, db.Close())
		fillRealDisk(t, d)
		db, b = openOnDisk(t, d, kv.Config{Bucket: "b", History: 2})
		for n := range 50 {
			_, err := b.Delete(t.Context(), fmt.Sprint("k", n))
			require.NoError(t, err)
		}
		e, err := b.Get(t.Context(), "k99")
		require.NoError(t, err)
		require.Equal(t, numbered(99, 1000), e.Value)
		require.NoError(t, db.DeleteBucket(t.Context(), "b"))
		require.NoError(t, db.Close())
	})
}

// When another program has filled the disk, writes fail until there is space again.
func TestDisksNeighbour(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *realDisk) {
		db, b := openOnDisk(t, d, kv.Config{Bucket: "b"})
		_, err := b.Put(t.Context(), "first", numbered(0, 10_000))
		require.NoError(t, err)
		ballast := fillRealDisk(t, d)
		written := map[string]int{}
		for n := range 300 {
			key := fmt.Sprint("k", n)
			if _, err = b.Put(t.Context(), key, numbered(n, 10_000)); err == nil {
				written[key] = n
			} else {
				require.ErrorIs(t, err, kv.ErrNotWritten)
			}
		}
		require.Error(t, err)
		require.NoError(t, os.Remove(ballast))
		syscall.Sync() // btrfs frees the space later
		_, err = b.Put(t.Context(), "after", numbered(1, 10_000))
		require.NoError(t, err)
		for key, n := range written {
			e, err := b.Get(t.Context(), key)
			require.NoError(t, err)
			require.Equal(t, numbered(n, 10_000), e.Value)
		}
		require.NoError(t, db.Close())
	})
}

// A realDisk loses writes for a while. Values that were read after a restart are durable, and so is everything
// when the next write succeeds without one.
func TestDisksLostWriteBack(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs", "btrfs"} {
		for _, restart := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/restart=%v", kind, restart), func(t *testing.T) { loseWriteBack(t, kind, restart) })
		}
	}
}

func loseWriteBack(t *testing.T, kind string, restart bool) {
	d := newDisk(t, kind, 170)
	d.writePages(t)
	d.fill(t, 48<<20) // so that the file system can write its metadata
	ballast := filepath.Join(d.outer, "ballast")
	require.NoError(t, os.WriteFile(ballast, make([]byte, 60<<20), 0o600))
	const size = 4500
	db, b := openOnDisk(t, d, kv.Config{Bucket: "b"}, kv.SyncEvery(20*time.Millisecond))
	// On some kernels, any sync of btrfs can report the full disk as EIO, which stops the bucket.
	isStopped := func(err error) bool {
		return kind == "btrfs" && errors.Is(err, kv.ErrReadOnly) && errors.Is(err, syscall.EIO)
	}
	n, err := fillBucket(t, b, size)
	if isStopped(err) {
		restart = true
	} else {
		require.ErrorIs(t, err, kv.ErrNotWritten)
	}
	if restart {
		_ = db.Close()
	}
	require.NoError(t, os.Remove(ballast))
	if err := os.WriteFile(filepath.Join(d.dir, "probe"), nil, 0o600); errors.Is(err, syscall.EROFS) {
		t.Skip("the file system could not write its own data, and has become read-only")
	}
	if !restart {
		_, err = b.Put(t.Context(), "after", nil)
		if isStopped(err) || errors.Is(err, kv.ErrCorrupt) { // the page cache may lack the lost writes
			t.Log("writes need a restart: ", err)
			restart = true
			_ = db.Close()
		} else {
			require.NoError(t, err)
		}
	}
	found := n
	if restart {
		db, b = openOnDisk(t, d, kv.Config{Bucket: "b"})
		for i := range n {
			e, err := b.Get(t.Context(), fmt.Sprint("k", i))
			if err != nil {
				found = i
				break
			}
			require.Equal(t, numbered(i, size), e.Value)
		}
	}
	require.NoError(t, db.Close())
	d.remount(t)
	db, b = openOnDisk(t, d, kv.Config{Bucket: "b"})
	for n := range found {
		e, err := b.Get(t.Context(), fmt.Sprint("k", n))
		require.NoError(t, err)
		require.Equal(t, numbered(n, size), e.Value)
	}
	require.NoError(t, db.Close())
}

// A database ends when its disk is unmounted.
func TestDisksUnmounted(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *realDisk) {
		db, b := openOnDisk(t, d, kv.Config{Bucket: "b"})
		_, err := b.Put(t.Context(), "a", []byte("x"))
		require.NoError(t, err)
		require.NoError(t, exec.Command("umount", "-l", d.dir).Run())
		_, err = b.Put(t.Context(), "b", []byte("x"))
		require.ErrorIs(t, err, kv.ErrDirectoryLost)
		require.Error(t, db.Close())
	})
}

// A container can write to a directory that came with its image. The system copies a file when it is
// first opened for writing.
func TestDisksImageOfContainer(t *testing.T) {
	image, changes, container := newDisk(t, "tmpfs", 0), newDisk(t, "tmpfs", 0), &realDisk{dir: t.TempDir()}
	db, b := openOnDisk(t, image, kv.Config{Bucket: "b"})
	_, err := b.Put(t.Context(), "a", []byte("image"))
	require.NoError(t, errors.Join(err, db.Close()))
	upper, work := filepath.Join(changes.dir, "upper"), filepath.Join(changes.dir, "work")
	require.NoError(t, errors.Join(os.Mkdir(upper, 0o700), os.Mkdir(work, 0o700)))
	container.mountOn(t, container.dir, "-t", "overlay", "-o", fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", image.dir, upper, work), "none")
	for n := range 3 {
		db, b = openOnDisk(t, container, kv.Config{Bucket: "b"})
		e, err := b.Get(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "image", string(e.Value))
		for i := range 100 {
			_, err = b.Put(t.Context(), fmt.Sprint("k", i), numbered(n, 10_000))
			require.NoError(t, err)
		}
		require.NoError(t, db.Close())
	}
}
