package natstest

import (
	"bytes"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func openOnDisk(t *testing.T, disk *crashfs.FS) *kv.DB {
	db, err := kv.Open("db", kv.FileSystem(disk))
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() }) // the disk may have failed
	return db
}

func TestDeletionHoldsInTheBackupOfAReplica(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		db := restartedReplica(t, expiredMarkers["KeyTTL"](t), false)
		var backup bytes.Buffer
		require.NoError(t, db.Backup(t.Context(), &backup))
		dir := filepath.Join(t.TempDir(), "restored")
		require.NoError(t, kv.Restore(t.Context(), &backup, dir))
		requireStaysRevoked(t, bucketIn(t, openDirectory(t, dir)))
	})
}

func TestDeletionHoldsInTheReadersOfAReplica(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		served, b := localBucket(t, kv.Config{History: 5}, kv.PutOp("token", []byte("revoked")))
		js, disk := serve(t, served), crashfs.New()
		db := openOnDisk(t, disk)
		read := func(opts ...kv.OpenOption) *kv.Bucket {
			reader, err := kv.OpenReadOnly("db", append(opts, kv.FileSystem(disk))...)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, reader.Close()) })
			return bucketIn(t, reader)
		}
		reissue := func(key string) (deleted uint64) {
			deleted, err := b.Delete(t.Context(), key, kv.KeyTTL(time.Minute))
			require.NoError(t, err)
			putAll(t, b, key)
			time.Sleep(2 * time.Minute)
			replicate(t, db, js, "B")
			return deleted
		}
		replicate(t, db, js, "B")
		live := read(kv.Live())
		reissue("token")
		for _, reader := range []*kv.Bucket{live, read(), read(kv.Live()), read(kv.LoadOnDemand())} {
			requireStaysRevoked(t, reader)
		}

		putAll(t, b, "second") // its end needs no further save
		deleted := reissue("second")
		_, err := live.GetAt(t.Context(), "second", deleted)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	})
}

func TestDeletionHoldsIfAPromotionCrashes(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		replica := crashfs.New()
		db := openOnDisk(t, replica)
		replicate(t, db, serve(t, expiredMarkers["KeyTTL"](t)), "B")
		require.NoError(t, db.Close())

		disk := replica.Everything()
		db = openOnDisk(t, disk)
		var crashed []*crashfs.FS
		var mu sync.Mutex
		disk.Before(func(crashfs.Call) {
			mu.Lock()
			defer mu.Unlock()
			crashed = append(crashed, disk.Strict())
		})
		_, err := db.Promote(t.Context(), "B")
		require.NoError(t, err)
		require.NoError(t, db.Close())
		for _, disk := range crashed {
			requireStaysRevoked(t, bucketIn(t, openOnDisk(t, disk)))
			requireStaysRevoked(t, bucketIn(t, openOnDisk(t, disk.Strict()))) // after a second crash
		}
	})
}
