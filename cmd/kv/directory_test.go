package main

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// If only closing fails, the message says that the command itself succeeded.
func TestClosingFails(t *testing.T) {
	disk := crashfs.New()
	err := clitest.WriteTo("db", func(db *kv.DB) error {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
		if err != nil {
			return err
		}
		if _, err = b.PutString(t.Context(), "a", "1"); err == nil {
			disk.SetCapacity(0)
		}
		return err
	}, kv.FileSystem(disk))
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorContains(t, err, "the command succeeded, but closing db failed: ")
}

// A command waits for a process that closes the directory soon.
func TestLockedForAMoment(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	db, err := kv.Open(dir)
	require.NoError(t, err)
	closed := make(chan error, 1)
	time.AfterFunc(100*time.Millisecond, func() { closed <- db.Close() })
	clitest.Done(t, dir, "", "add", "Bucket1", "--wait", "1m")
	require.NoError(t, <-closed)
}
