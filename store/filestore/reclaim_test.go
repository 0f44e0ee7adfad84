package filestore_test

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// awaitingReclaim returns an idle bucket whose active segment consists mostly of a trimmed secret.
func awaitingReclaim(t *testing.T, disk *crashfs.FS) *bucket {
	b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
	b.put(10)
	rec := b.record(500)
	rec.Key = secret
	require.NoError(t, b.try([]store.Record{rec}))
	require.NoError(t, b.try(nil, rec.Revision))
	time.Sleep(5 * time.Second)
	require.Len(t, filesWithSecret(t, disk), 1)
	return b
}

// eachCallOfReclaim runs a trial for the disk calls of a reclaim, with the number of the call.
func eachCallOfReclaim(t *testing.T, trial func(t *testing.T, b *bucket, disk *crashfs.FS, call int)) {
	var calls int
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		awaitingReclaim(t, disk)
		before := disk.Calls()
		time.Sleep(time.Minute)
		calls = disk.Calls() - before
		require.Empty(t, filesWithSecret(t, disk))
	})
	for n := 1; n <= calls; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := awaitingReclaim(t, disk)
				trial(t, b, disk, disk.Calls()+n)
			})
		})
	}
}

func TestCrashDuringReclaim(t *testing.T) {
	eachCallOfReclaim(t, func(t *testing.T, b *bucket, disk *crashfs.FS, call int) {
		disk.StopAt(call)
		time.Sleep(time.Minute)
		checkImage(t, b, disk.Strict())
		checkImage(t, b, disk.Mix(rand.New(rand.NewPCG(1, uint64(call)))))
		checkImage(t, b, disk.Everything())
	})
}

// A reclaim that lacks space or descriptors is retried without an append, and stops no writer.
func TestReclaimIsRetried(t *testing.T) {
	for _, fault := range []error{syscall.EMFILE, syscall.ENOSPC} {
		eachCallOfReclaim(t, func(t *testing.T, b *bucket, disk *crashfs.FS, call int) {
			disk.Before(func(c crashfs.Call) {
				// A failed sync is permanent, and a failed removal waits for Compact or Open.
				if c.N == call && c.Kind != crashfs.Sync && c.Kind != crashfs.SyncDir && c.Kind != crashfs.Remove {
					disk.Fail(call, fault)
				}
			})
			time.Sleep(5 * time.Minute)
			disk.Before(nil)
			require.Empty(t, filesWithSecret(t, disk))
			b.put(10)
			b.reopen()
		})
	}
}
