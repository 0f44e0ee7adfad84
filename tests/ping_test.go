package tests_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestPingSucceedsUntilClose(t *testing.T) {
	dir := t.TempDir()
	writer, err := kv.Open(dir)
	require.NoError(t, err)
	reader, err := kv.OpenReadOnly(dir)
	require.NoError(t, err)
	live, err := kv.OpenReadOnly(dir, kv.Live())
	require.NoError(t, err)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, db := range []*kv.DB{kv.New(), writer, reader, live} {
		require.NoError(t, db.Ping(t.Context()))
		require.Equal(t, context.Canceled, db.Ping(cancelled))
		require.NoError(t, db.Close())
		require.Equal(t, kv.ErrClosed, db.Ping(t.Context()))
	}
}

func TestPingFindsFailedBackgroundSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, err := kv.Open("/db", kv.FileSystem(disk), kv.SyncEvery(time.Second))
		require.NoError(t, err)
		defer db.Close()
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "a", "1")
		require.NoError(t, err)
		synctest.Wait()

		disk.FailFrom(disk.Calls()+1, syscall.EIO)
		require.NoError(t, db.Ping(t.Context()), "it writes nothing")
		time.Sleep(2 * time.Second)
		require.ErrorIs(t, db.Ping(t.Context()), kv.ErrReadOnly)
		require.ErrorIs(t, db.Ping(t.Context()), syscall.EIO)
	})
}

func TestPingFindsLostDirectory(t *testing.T) {
	if runtime.GOOS == "windows" {
		return // an open directory cannot be removed there
	}
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, os.RemoveAll(dir))
	require.ErrorIs(t, db.Ping(t.Context()), kv.ErrDirectoryLost)
}

func TestPingOfLiveReaderFindsLostDirectory(t *testing.T) {
	if runtime.GOOS == "windows" {
		return // an open directory cannot be removed there
	}
	for name, lose := range map[string]func(dir string) error{
		"removed": os.RemoveAll,
		"renamed": func(dir string) error { return os.Rename(dir, dir+".old") },
		"emptied": func(dir string) error { return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "db")
			writer, err := kv.Open(dir)
			require.NoError(t, err)
			_, err = writer.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
			require.NoError(t, err)
			live, err := kv.OpenReadOnly(dir, kv.Live())
			require.NoError(t, err)
			defer live.Close()
			_, err = live.Bucket(t.Context(), "b")
			require.NoError(t, err)
			require.NoError(t, writer.DeleteBucket(t.Context(), "b"))
			require.NoError(t, writer.Close())
			require.NoError(t, live.Ping(t.Context()), "without the bucket and the writer")

			require.NoError(t, lose(dir))
			require.ErrorIs(t, live.Ping(t.Context()), kv.ErrDirectoryLost)

			writer, err = kv.Open(dir)
			require.NoError(t, err)
			defer writer.Close()
			require.NoError(t, live.Ping(t.Context()), "it follows the new directory")
		})
	}
}

func TestPingOfABucketFailsOnceItIsDeleted(t *testing.T) {
	ctx, db := t.Context(), kv.New()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(t, err)
	require.NoError(t, b.Ping(ctx))
	require.NoError(t, db.DeleteBucket(ctx, "B"))
	require.ErrorIs(t, b.Ping(ctx), kv.ErrBucketDeleted)
	recreated, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(t, err)
	require.ErrorIs(t, b.Ping(ctx), kv.ErrBucketDeleted)
	require.NoError(t, recreated.Ping(ctx))
	require.NoError(t, db.Close())
	require.ErrorIs(t, recreated.Ping(ctx), kv.ErrClosed)
}
