package docs_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// fill makes the disk full, so that the next value is rejected with ErrNotWritten. Deletes succeed,
// and can free space. disk.SetCapacity(-1) lifts the limit.
func fill(t *testing.T, disk *crashfs.FS, allBuckets ...*kv.Bucket) {
	for _, b := range allBuckets {
		require.NoError(t, b.Compact(t.Context())) // or garbage would make room
	}
	var used int64
	for _, f := range disk.Files() {
		used += f.Size
	}
	disk.SetCapacity(used)
	disk.SetCopyOnWrite(1, 0) // makes preallocated space unusable
}

func TestFilledDiskRejectsValuesAndAcceptsDeletes(t *testing.T) {
	for name, policy := range map[string]kv.OpenOption{"synced": kv.SyncAlways(), "unsynced": kv.SyncNever()} {
		for _, c := range []struct{ writes, keys int }{{0, 1}, {1, 1}, {50, 1}, {50, 50}, {700, 40}, {700, 700}} {
			t.Run(fmt.Sprint(name, c), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx := t.Context()
					disk := crashfs.New()
					db, err := kv.Open("data", kv.FileSystem(disk), policy)
					require.NoError(t, err)
					defer db.Close()
					b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b"})
					require.NoError(t, err)
					for i := range c.writes {
						_, err := b.Put(ctx, fmt.Sprint(i%c.keys), make([]byte, 100))
						require.NoError(t, err)
					}

					fill(t, disk, b)
					for range 20 {
						_, err = b.PutString(ctx, "new", "x")
						require.ErrorIs(t, err, kv.ErrNotWritten)
					}
					for i := range min(c.keys, 20) {
						_, err = b.Delete(ctx, fmt.Sprint(i))
						require.NoError(t, err)
					}
					disk.SetCapacity(-1)
					_, err = b.PutString(ctx, "new", "x")
					require.NoError(t, err)
				})
			})
		}
	}
}

func TestFilledDiskHasNoGarbageInAnyBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		disk := crashfs.New()
		db, err := kv.Open("data", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		quiet, err := db.CreateBucket(ctx, kv.Config{Bucket: "quiet"})
		require.NoError(t, err)
		busy, err := db.CreateBucket(ctx, kv.Config{Bucket: "busy"})
		require.NoError(t, err)
		for range 100 {
			_, err = busy.Put(ctx, "k", make([]byte, 10_000))
			require.NoError(t, err)
		}

		fill(t, disk, quiet, busy)
		for _, b := range []*kv.Bucket{quiet, busy, quiet} {
			_, err = b.PutString(ctx, "new", "x")
			require.ErrorIs(t, err, kv.ErrNotWritten)
		}
	})
}
