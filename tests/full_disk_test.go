package tests_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var byOperator = kv.Headers(map[string][]string{"Author": {"operator"}})

// withAndWithoutAKey runs a test in a bubble, with the options that open a new disk.
func withAndWithoutAKey(t *testing.T, test func(*testing.T, *crashfs.FS, []kv.OpenOption)) {
	for name, opts := range map[string][]kv.OpenOption{"plain": nil, "encrypted": {withFirst}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				test(t, disk, append(opts, kv.FileSystem(disk)))
			})
		})
	}
}

// fillInBlocks leaves no free space on a disk, and then counts each file in whole blocks, as a real
// file system does.
func fillInBlocks(disk *crashfs.FS) {
	const block = 4096
	measure := func() (used, padding int64) {
		for _, f := range disk.Files() {
			used += f.Size
			padding += -f.Size & (block - 1)
		}
		return used, padding
	}
	used, padding := measure()
	capacity := used + padding
	disk.SetCapacity(used)
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.WriteAt {
			_, padding := measure()
			disk.SetCapacity(capacity - padding)
		}
	})
}

// Another program takes all free space before each restart.
func TestEachBucketCanDeleteAfterRestartsOnAFullDisk(t *testing.T) {
	for buckets, restarts := range map[int]int{1: 20, 3: 20, 50: 2} {
		withAndWithoutAKey(t, func(t *testing.T, disk *crashfs.FS, opts []kv.OpenOption) {
			inEachBucket := func(do func(*kv.Bucket)) {
				db, err := kv.Open("db", opts...)
				require.NoError(t, err)
				for i := range buckets {
					b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: fmt.Sprint("b", i)})
					require.NoError(t, err)
					do(b)
					synctest.Wait() // a compaction in progress borrows space too
				}
				require.NoError(t, db.Close())
			}
			inEachBucket(func(b *kv.Bucket) {
				for i := range restarts {
					require.NoError(t, errOf(b.PutString(t.Context(), fmt.Sprint(i), "v")))
				}
			})
			for i := range restarts {
				fillInBlocks(disk)
				inEachBucket(func(b *kv.Bucket) {
					require.NoError(t, errOf(b.Delete(t.Context(), fmt.Sprint(i))), "restart %d, %s of %d", i, b.Name(), buckets)
				})
			}
		})
	}
}

func TestKeysCanBeRemovedWithoutAFreeInode(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *kv.Bucket) error{
		"purge":  func(t *testing.T, b *kv.Bucket) error { return errOf(b.Purge(t.Context(), "old", byOperator)) },
		"delete": func(t *testing.T, b *kv.Bucket) error { return errOf(b.Delete(t.Context(), "old", byOperator)) },
		"shred":  func(t *testing.T, b *kv.Bucket) error { return b.Shred(t.Context(), "old") },
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutAKey(t, func(t *testing.T, disk *crashfs.FS, opts []kv.OpenOption) {
				db, err := kv.Open("db", opts...)
				require.NoError(t, err)
				b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "shop"})
				require.NoError(t, err)
				require.NoError(t, errOf(b.PutString(t.Context(), "old", "value")))
				require.NoError(t, errOf(b.PutString(t.Context(), "other", "value")))
				const directories = 2
				disk.SetQuota(crashfs.Quota{Files: len(disk.Files()) + directories})

				require.NoError(t, remove(t, b))
				require.ErrorIs(t, errOf(b.Get(t.Context(), "old")), kv.ErrKeyNotFound)
				require.NoError(t, db.Close())
			})
		})
	}
}

func TestReserveLeavesASmallDiskToManyBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		disk.SetCapacity(1 << 20)
		db, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		for i := range 100 {
			b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: fmt.Sprint("b", i)})
			require.NoError(t, err)
			require.NoError(t, errOf(b.Put(t.Context(), "k", make([]byte, 3500))), "bucket %d", i)
		}
	})
}
