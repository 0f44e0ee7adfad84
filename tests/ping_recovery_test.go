package tests_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// monitoredBucket returns a database on a disk, with a bucket that has a key.
func monitoredBucket(t *testing.T, disk *crashfs.FS, opts ...kv.OpenOption) (*kv.DB, *kv.Bucket) {
	db, err := kv.Open("db", append(opts, kv.FileSystem(disk))...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "k", "first")
	require.NoError(t, err)
	return db, b
}

func TestPingFailsWhileDiskDeniesWrites(t *testing.T) {
	for _, cause := range []error{syscall.EROFS, syscall.EACCES} {
		synctest.Test(t, func(t *testing.T) {
			ctx, disk := t.Context(), crashfs.New()
			db, b := monitoredBucket(t, disk)
			files := disk.Files()

			disk.FailFrom(disk.Calls()+1, cause)
			if cause == syscall.EROFS {
				require.ErrorIs(t, db.Ping(ctx), cause, "before any write")
			}
			_, err := b.PutString(ctx, "k", "v")
			require.ErrorIs(t, err, kv.ErrNotWritten)
			_, err = b.Apply(ctx, kv.PutOp("a", nil), kv.PutOp("b", nil))
			require.ErrorIs(t, err, kv.ErrNotWritten)
			_, err = b.Transact(ctx, func(tx *kv.Tx) error { return tx.Write(kv.PutOp("a", nil)) })
			require.ErrorIs(t, err, kv.ErrNotWritten)
			require.EqualValues(t, 3, db.Metrics().WriteFailures)
			time.Sleep(time.Hour)
			require.ErrorIs(t, db.Ping(ctx), cause)

			disk.FailFrom(0, nil)
			require.NoError(t, db.Ping(ctx), "without another write")
			require.Equal(t, files, disk.Files())
			disk.Before(func(c crashfs.Call) { assert.False(t, c.Kind.Changes(), c) })
			require.NoError(t, db.Ping(ctx))
			disk.Before(nil)
			_, err = b.PutString(ctx, "k", "v")
			require.NoError(t, err)
		})
	}
}

func TestFullDiskShowsOnlyInMetrics(t *testing.T) {
	disk := crashfs.New()
	db, b := monitoredBucket(t, disk)
	disk.SetCapacity(1)
	_, err := b.Put(t.Context(), "k", make([]byte, 1<<20))
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.NoError(t, db.Ping(t.Context()))
	require.EqualValues(t, 1, db.Metrics().WriteFailures)
	disk.SetCapacity(-1)
}

func TestRejectionsAreNoWriteFailures(t *testing.T) {
	disk := crashfs.New()
	db, b := monitoredBucket(t, disk)
	_, err := b.Create(t.Context(), "k", nil)
	require.ErrorIs(t, err, kv.ErrKeyExists)
	require.Zero(t, db.Metrics().WriteFailures)

	reader, err := kv.OpenReadOnly("db", kv.FileSystem(disk))
	require.NoError(t, err)
	defer reader.Close()
	b, err = reader.Bucket(t.Context(), "b")
	require.NoError(t, err)
	_, err = b.Put(t.Context(), "k", nil)
	require.ErrorIs(t, err, kv.ErrReadOnly)
	require.Zero(t, reader.Metrics().WriteFailures)
}

func TestMonitoringShowsHungDisk(t *testing.T) {
	put := func(ctx context.Context, _ *kv.DB, b *kv.Bucket) error {
		_, err := b.PutString(ctx, "k", "v")
		return err
	}
	largeBatch := func(ctx context.Context, _ *kv.DB, b *kv.Bucket) error {
		ops := make([]kv.Op, 5000)
		for i := range ops {
			ops[i] = kv.PutOp(fmt.Sprint(i), nil)
		}
		_, err := b.Apply(ctx, ops...)
		return err
	}
	create := func(ctx context.Context, db *kv.DB, _ *kv.Bucket) error {
		_, err := db.CreateBucket(ctx, kv.Config{Bucket: "new"})
		return err
	}
	for name, c := range map[string]struct {
		policy kv.OpenOption
		hangs  crashfs.Kind
		write  func(context.Context, *kv.DB, *kv.Bucket) error
	}{
		"fsync of a write":     {kv.SyncAlways(), crashfs.Sync, put},
		"background fsync":     {kv.SyncEvery(time.Nanosecond), crashfs.Sync, put},
		"unsynced write":       {kv.SyncNever(), crashfs.WriteAt, put},
		"large batch":          {kv.SyncNever(), crashfs.WriteAt, largeBatch},
		"fsync of a manifest":  {kv.SyncAlways(), crashfs.Sync, create},
		"fsync of a directory": {kv.SyncAlways(), crashfs.SyncDir, create},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, disk := t.Context(), crashfs.New()
				db, b := monitoredBucket(t, disk, c.policy)
				time.Sleep(time.Minute)
				require.Zero(t, db.Metrics().WriteWait)

				responding, respond := context.WithCancel(ctx)
				disk.Before(func(call crashfs.Call) {
					if call.Kind == c.hangs {
						<-responding.Done()
					}
				})
				go func() { assert.NoError(t, c.write(ctx, db, b)) }()
				time.Sleep(2 * time.Minute)
				assert.InDelta(t, 120, db.Metrics().WriteWait.Seconds(), 1)
				assert.ErrorContains(t, db.Ping(context.Background()), "has waited")

				respond()
				time.Sleep(time.Second)
				require.NoError(t, db.Ping(ctx))
				require.Zero(t, db.Metrics().WriteWait)
			})
		})
	}
}

func TestPingToleratesSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, _ := monitoredBucket(t, disk)
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "without_segment"})
		require.NoError(t, err)
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.Sync || c.Kind == crashfs.SyncDir {
				time.Sleep(5 * time.Second)
			}
		})
		var writer sync.WaitGroup
		writer.Go(func() {
			for range 20 {
				_, err := b.PutString(t.Context(), "k", "v")
				assert.NoError(t, err)
			}
		})
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			assert.NoError(t, db.Ping(ctx))
			<-ctx.Done()
			cancel()
		}
		writer.Wait()
	})
}

func TestPingFailsWhileFilesAreMissing(t *testing.T) {
	if runtime.GOOS == "windows" {
		return // open files cannot be renamed there
	}
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "k", "v")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	db, err = kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()

	paths, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	require.NoError(t, err)
	require.Len(t, paths, 2, "a manifest and a segment")
	for _, path := range append(paths, filepath.Dir(paths[0])) {
		away := filepath.Join(t.TempDir(), "away")
		require.NoError(t, os.Rename(path, away))
		require.ErrorIs(t, db.Ping(t.Context()), kv.ErrDirectoryLost)
		require.ErrorContains(t, db.Ping(t.Context()), filepath.Base(path))
		require.NoError(t, os.Rename(away, path))
		require.NoError(t, db.Ping(t.Context()))
	}
}

func TestPingSucceedsWhileFilesChange(t *testing.T) {
	db, b := monitoredBucket(t, crashfs.New(), kv.SegmentSize(4096))
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		for range 200 {
			_, err := b.PutString(t.Context(), "k", strings.Repeat("v", 2000))
			assert.NoError(t, err)
			_, err = db.CreateBucket(t.Context(), kv.Config{Bucket: "brief"})
			assert.NoError(t, err)
			assert.NoError(t, db.DeleteBucket(t.Context(), "brief"))
		}
	}()
	for !done.Load() {
		assert.NoError(t, db.Ping(t.Context()))
	}
}

func TestLiveReaderForgetsDeletedBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		writer, _ := monitoredBucket(t, disk)
		reader, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
		require.NoError(t, err)
		defer reader.Close()
		_, err = reader.Bucket(t.Context(), "b")
		require.NoError(t, err)
		require.Contains(t, reader.Metrics().Buckets, "b")

		require.NoError(t, writer.DeleteBucket(t.Context(), "b"))
		time.Sleep(3 * time.Second)
		require.Empty(t, reader.Metrics().Buckets, "without another call")

		_, err = writer.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
		require.NoError(t, err)
		_, err = reader.Bucket(t.Context(), "b")
		require.NoError(t, err)
		require.Contains(t, reader.Metrics().Buckets, "b")
	})
}
