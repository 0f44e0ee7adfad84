package ondemand_test

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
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
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// openSmall opens a directory whose segments are so small that a few keys are loaded on demand.
func openSmall(disk *crashfs.FS, opts ...kv.OpenOption) (*kv.DB, error) {
	return kv.Open("db", append(opts, kv.FileSystem(disk), kv.SegmentSize(4096))...)
}

func openBucket(t *testing.T, disk *crashfs.FS, opts ...kv.OpenOption) (*kv.DB, *kv.Bucket) {
	db, err := openSmall(disk, opts...)
	require.NoError(t, err)
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	return db, b
}

// filledDisk returns a directory without key tables, in which each key is its own value.
func filledDisk(t *testing.T, keys int) *crashfs.FS {
	disk := crashfs.New()
	db, b := openBucket(t, disk)
	for i := range keys {
		_, err := b.PutString(t.Context(), onDemandKey(i), onDemandKey(i))
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	return disk
}

func requireValue(t *testing.T, b *kv.Bucket, i int) {
	t.Helper()
	e, err := b.Get(t.Context(), onDemandKey(i))
	require.NoError(t, err)
	require.Equal(t, onDemandKey(i), string(e.Value))
}

// shortRun reads one key with the option.
func shortRun(t *testing.T, disk *crashfs.FS) {
	t.Helper()
	db, b := openBucket(t, disk, kv.LoadOnDemand())
	requireValue(t, b, 7)
	require.NoError(t, db.Close())
}

func isKeyTable(name string) bool { return strings.Contains(name, ".keys.") }

func keyTables(disk *crashfs.FS) (names []string) {
	for _, file := range disk.Files() {
		if isKeyTable(file.Name) {
			names = append(names, file.Name)
		}
	}
	return names
}

func TestCloseWritesNoKeyTablesOnAFullDisk(t *testing.T) {
	disk := filledDisk(t, 500)
	db, b := openBucket(t, disk, kv.LoadOnDemand())
	requireValue(t, b, 7)
	var used int64
	for _, file := range disk.Files() {
		used += int64(file.Size)
	}
	disk.SetCapacity(used + 2000) // a table would fit, but the disk is nearly full
	require.NoError(t, db.Close())
	require.Empty(t, keyTables(disk))

	disk.SetCapacity(1 << 30)
	shortRun(t, disk)
	require.NotEmpty(t, keyTables(disk))
}

// A quota is not visible in the free space. Close succeeds, and leaves no part of a table.
func TestCloseIgnoresFailedKeyTables(t *testing.T) {
	disk := filledDisk(t, 500)
	var failed atomic.Int32
	disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.WriteAt && isKeyTable(call.Name) {
			failed.Add(1)
			disk.FailShort(call.N, 10, syscall.ENOSPC)
		}
	})
	shortRun(t, disk)
	require.Positive(t, failed.Load())
	require.Empty(t, keyTables(disk))
}

// On a slow disk Close gives up after two seconds, and the next one continues.
func TestCloseLimitsItsTimeForKeyTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, perTable = 2 * time.Second, 500 * time.Millisecond
		disk := filledDisk(t, 2000)
		disk.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.WriteAt && isKeyTable(call.Name) {
				time.Sleep(perTable)
			}
		})
		for range 2 {
			before, began := len(keyTables(disk)), time.Now()
			shortRun(t, disk)
			require.LessOrEqual(t, time.Since(began), limit+perTable)
			require.Greater(t, len(keyTables(disk)), before)
		}
	})
}

func TestBackupOmitsKeyTables(t *testing.T) {
	disk := filledDisk(t, 500)
	shortRun(t, disk)
	require.NotEmpty(t, keyTables(disk))
	db, _ := openBucket(t, disk, kv.LoadOnDemand())
	defer db.Close()
	var archive bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &archive))
	require.False(t, isKeyTable(archive.String()))
}

// Edits that share an fsync count right, also if one of them gives the bucket its first deadline.
func TestSharedEditsOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, edits = 500, 20
		disk := filledDisk(t, keys)
		db, b := openBucket(t, disk, kv.LoadOnDemand())
		defer db.Close()
		_, err := b.PutString(t.Context(), "n", "") // creates the active segment
		require.NoError(t, err)
		disk.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.Sync {
				time.Sleep(time.Millisecond)
			}
		})
		var all sync.WaitGroup
		for i := range edits {
			var opts []kv.PutOption
			if i >= edits/2 {
				opts = append(opts, kv.KeyTTL(time.Minute))
			}
			all.Go(func() {
				_, err := b.Edit(t.Context(), "n", func(old kv.Entry) ([]byte, error) { return append(old.Value, 'x'), nil }, opts...)
				assert.NoError(t, err)
			})
			synctest.Wait()
		}
		all.Wait()
		disk.Before(nil)
		e, err := b.Get(t.Context(), "n")
		require.NoError(t, err)
		require.Len(t, e.Value, edits)
		time.Sleep(2 * time.Minute)
		status, err := b.Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, keys, status.Keys)
	})
}

// A flipped bit in a key table changes no result. In another file it can cause ErrCorrupt, but no
// wrong value and no missing key. The full test flips a bit of every byte.
func TestCorruptionOnDemand(t *testing.T) {
	const keys, rounds = 40, 3
	ctx, disk := t.Context(), crashfs.New()
	db, b := openBucket(t, disk, kv.LoadOnDemand(), kv.CompactAt(0.9))
	for n := range rounds * keys {
		_, err := b.PutString(ctx, onDemandKey(n%keys), fmt.Sprintf("%020d", n))
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	require.NotEmpty(t, keyTables(disk))

	read := func(disk *crashfs.FS) error {
		db, err := openSmall(disk, kv.LoadOnDemand())
		if err != nil {
			return err
		}
		defer db.Close()
		b, err := db.Bucket(ctx, "b")
		if err != nil {
			return err
		}
		for i := range keys {
			e, err := b.Get(ctx, onDemandKey(i))
			if err != nil {
				return err
			}
			require.Equal(t, fmt.Sprintf("%020d", (rounds-1)*keys+i), string(e.Value))
		}
		status, err := b.Status(ctx)
		if err == nil {
			require.Equal(t, keys, status.Values)
		}
		return err
	}
	for _, file := range disk.Files() {
		if !isKeyTable(file.Name) && filepath.Ext(file.Name) != ".seg" {
			continue
		}
		content, err := disk.ReadFile(file.Name)
		require.NoError(t, err)
		for at := 0; at < len(content); at += testsize.Scale(307, 61, 1) {
			damaged, flipped := disk.Everything(), bytes.Clone(content)
			flipped[at] ^= 1 << (at % 8)
			require.NoError(t, damaged.WriteFile(file.Name, flipped))
			err := read(damaged)
			if isKeyTable(file.Name) {
				require.NoError(t, err, "%s at %d", file.Name, at)
			} else if err != nil && !errors.Is(err, store.ErrFormatVersion) { // the bit can be in the format version
				require.ErrorIs(t, err, kv.ErrCorrupt, "%s at %d", file.Name, at)
			}
		}
	}
}
