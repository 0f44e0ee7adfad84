package wal

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func encrypting(t *testing.T, disk vfs.FS) vfs.FS {
	fsys, err := crypt.Dir(disk, testRoot, crypt.NewKeys(make([]byte, crypt.KeyLen)), crypt.Writing)
	require.NoError(t, err)
	return fsys
}

// runWithEncryptedLog is runWithLog for an encrypted log that has revision 1, and no reserve.
func runWithEncryptedLog(t *testing.T, test func(*testing.T, *Log, *testDisk)) {
	synctest.Test(t, func(t *testing.T) {
		disk := newTestDisk(t)
		fsys := encrypting(t, disk)
		require.NoError(t, crypt.Own(fsys, true))
		l := createLog(t, newTestEnv(fsys, syncNever))
		require.NoError(t, commit(l, paddedRecord(1, 1000)))
		test(t, l, disk)
	})
}

func addReserve(l *Log, disk *testDisk) {
	const otherBuckets, theirSegment = 1 << 20, 2 * reserve.MinSize // bytes
	l.env.Reserve = reserve.New(l.env.FS, disk, testRoot, l.env.SegmentSize)
	l.env.Reserve.Account(otherBuckets, theirSegment)
	l.env.Reserve.Refill()
}

func TestRetriedAppendStaysInItsSegmentAndTheNextOneRotates(t *testing.T) {
	runWithEncryptedLog(t, func(t *testing.T, l *Log, disk *testDisk) {
		addReserve(l, disk)
		first := l.set.active
		full := segmentFault(crashfs.WriteAt, syscall.ENOSPC)
		full.then = func() { l.set.rotateAt = first.end } // the append no longer fits
		disk.inject(t, full)

		require.NoError(t, commit(l, []store.Record{{Revision: 2, Operation: store.Delete, Key: "k"}}))
		require.Same(t, first, l.set.active)

		require.NoError(t, commit(l, recordsOf(3)))
		require.NotSame(t, first, l.set.active)
	})
}

func TestAppendAfterAFailedSealGoesToACopy(t *testing.T) {
	runWithEncryptedLog(t, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(2), 1))
		disk.inject(t, fault{kind: crashfs.WriteAt, suffix: format.SegmentName(1), err: syscall.ENOSPC}) // its index
		require.ErrorIs(t, l.Seal(), syscall.ENOSPC)

		require.NoError(t, commit(l, recordsOf(3)))
	})
}

func TestFullDiskPoisonsNoEncryptedSegment(t *testing.T) {
	runWithEncryptedLog(t, func(t *testing.T, l *Log, disk *testDisk) {
		first := l.set.active
		disk.fill()
		require.ErrorIs(t, commit(l, paddedRecord(2, 5000)), syscall.ENOSPC)
		require.False(t, first.poisoned.Load())
	})
}

func TestErasedFrameCanOnlyBeRetried(t *testing.T) {
	runWithEncryptedLog(t, func(t *testing.T, l *Log, _ *testDisk) {
		require.ErrorIs(t, l.set.active.erase(frameOverhead, vfs.ErrUnopened), vfs.ErrUnopened)
		require.True(t, l.set.active.writes.mustRetry())
	})
}

func TestRestOfThePreallocatedSpaceIsNoTornTail(t *testing.T) {
	const overhead = 64 // more than a frame adds to its padding
	for spare := range overhead + crypt.MinBlank {
		runWithEncryptedLog(t, func(t *testing.T, l *Log, disk *testDisk) {
			room := int(l.set.active.allocated - l.set.active.end)
			require.NoError(t, commit(l, paddedRecord(2, room-spare)))
			_, torn := loadLog(t, newReaderEnv(encrypting(t, disk.Everything())))
			require.Nil(t, torn)
		})
	}
}

func TestReencryptionSkipsWhatIsGone(t *testing.T) {
	runWithEncryptedLog(t, func(t *testing.T, l *Log, _ *testDisk) {
		require.NoError(t, l.reencryptAttachment(bucketdir.AttachmentPath(testDir, "removed")))
		require.NoError(t, l.Close())
		require.ErrorIs(t, l.reencrypt(), store.ErrClosed)
	})
}
