package tests_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// requireGone requires that neither a file nor a backup contains a string.
func requireGone(t *testing.T, db *kv.DB, disk *crashfs.FS, secret string) {
	t.Helper()
	image := disk.Everything()
	for _, f := range image.Files() {
		data, err := image.ReadFile(f.Name)
		require.NoError(t, err)
		require.False(t, bytes.Contains(data, []byte(secret)), "%s contains %q", f.Name, secret)
	}
	var archive bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &archive))
	require.False(t, bytes.Contains(archive.Bytes(), []byte(secret)), "a backup contains %q", secret)
}

func TestCompactLeavesNoValue(t *testing.T) {
	const key, value = "secret-key", "secret-value"
	for name, c := range map[string]struct {
		remove  func(ctx context.Context, b *kv.Bucket) error
		keyGone bool
	}{
		"overwritten": {remove: func(ctx context.Context, b *kv.Bucket) error { return errOf(b.Put(ctx, key, nil)) }},
		"purged":      {remove: func(ctx context.Context, b *kv.Bucket) error { return errOf(b.Purge(ctx, key)) }},
		"erased": {keyGone: true, remove: func(ctx context.Context, b *kv.Bucket) error {
			return errOf(b.Erase(ctx, key, 1<<40))
		}},
		"expired": {keyGone: true, remove: func(context.Context, *kv.Bucket) error {
			time.Sleep(time.Minute) // the timer of the bucket fires at the same moment
			return nil
		}},
	} {
		for _, later := range []int{0, 200} { // the value is in the active segment, or in a sealed one
			t.Run(fmt.Sprintf("%s/%d", name, later), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					db, err := kv.Open("db", kv.FileSystem(disk), kv.SyncNever(), kv.SegmentSize(256<<10))
					require.NoError(t, err)
					defer db.Close()
					b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
					require.NoError(t, err)
					for i := range 201 {
						if i == 200-later {
							require.NoError(t, errOf(b.Put(t.Context(), key, []byte(value), kv.KeyTTL(time.Minute))))
						}
						require.NoError(t, errOf(b.Put(t.Context(), fmt.Sprint("key.", i), make([]byte, 1000))))
					}
					require.NoError(t, c.remove(t.Context(), b))
					require.NoError(t, b.Compact(t.Context()))
					requireGone(t, db, disk, value)
					if c.keyGone {
						requireGone(t, db, disk, key)
					}
				})
			})
		}
	}
}

// The disk is so slow that the writers always leave work for background compaction.
func TestCompactUnderContinuousWrites(t *testing.T) {
	t.Parallel()
	for name, policy := range map[string]kv.OpenOption{"always": kv.SyncAlways(), "never": kv.SyncNever()} {
		t.Run(name, func(t *testing.T) {
			disk := crashfs.New()
			db, err := kv.Open("db", kv.FileSystem(disk), policy, kv.SegmentSize(64<<10))
			require.NoError(t, err)
			defer db.Close()
			b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
			require.NoError(t, err)
			disk.Before(func(c crashfs.Call) {
				if c.Kind == crashfs.ReadAt {
					time.Sleep(100 * time.Microsecond)
				}
			})

			var writers, compactions sync.WaitGroup
			writing, stop := context.WithCancel(t.Context())
			defer writers.Wait()
			defer stop()
			for w := range 2 {
				writers.Go(func() {
					for i := 0; writing.Err() == nil; i++ {
						assert.NoError(t, errOf(b.Put(t.Context(), fmt.Sprint("key.", w, ".", i%50), make([]byte, 500))))
					}
				})
			}
			compactions.Go(func() {
				for range 5 {
					assert.NoError(t, b.Compact(t.Context()))
				}
			})
			defer compactions.Wait()
			for round := range testsize.Pick(3, 10) {
				secret := fmt.Sprint("secret-", round)
				require.NoError(t, errOf(b.Put(t.Context(), "password", []byte(secret))))
				require.NoError(t, errOf(b.Purge(t.Context(), "password")))
				require.NoError(t, b.Compact(t.Context()))
				requireGone(t, db, disk, secret)
			}
		})
	}
}

// DeleteBucket deletes the bucket in the store first, and then closes it. A compaction can run
// between these steps.
func TestCompactDuringDeletionReportsTheDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend, err := filestore.Open("db", filestore.Options{FS: crashfs.New()})
		require.NoError(t, err)
		db, err := kv.OpenBackend(backend)
		require.NoError(t, err)
		defer db.Close()
		b := apitest.NewBucket(t, db, kv.Config{})
		apitest.Put(t, b, "k", "k")
		synctest.Wait()

		require.NoError(t, backend.Delete("B"))
		require.ErrorIs(t, b.Compact(t.Context()), kv.ErrBucketDeleted)
	})
}
