package wal

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/progress"
	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// crashedDisk returns the disk of a writer that was killed. Its active segment has the revisions 1
// and 2, of which the first is trimmed.
func crashedDisk(t *testing.T) *testDisk {
	disk := newTestDisk(t)
	l := createLog(t, newTestEnv(disk, syncNever))
	require.NoError(t, commit(l, recordsOf(1)))
	require.NoError(t, commit(l, recordsOf(2), 1))
	return diskOf(disk.Everything())
}

func TestLoadReportsOnlyAnIncompleteFrameAsTorn(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		firstEnd := disk.sizeOf(segmentSuffix)
		require.NoError(t, commit(l, recordsOf(2)))
		image := disk.Everything()

		_, torn := loadLog(t, newReaderEnv(image))
		require.Nil(t, torn)

		const remaining = 20 // bytes of the second frame
		name := bucketdir.SegmentPath(testDir, 1)
		data, err := image.ReadFile(name)
		require.NoError(t, err)
		require.NoError(t, image.WriteFile(name, data[:firstEnd+remaining]))
		_, torn = loadLog(t, newReaderEnv(image))
		require.Equal(t, &TornTail{Bucket: "b", File: name, Offset: firstEnd, Bytes: remaining}, torn)
		requireHolds(t, image, 1)
	})
}

// A database can have more buckets than the process has descriptors.
func TestLoadAfterACrashKeepsNoDescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashedDisk(t)

		loadLog(t, newReaderEnv(disk))

		require.Zero(t, disk.descriptors())
	})
}

func TestLoadedLogGetsAReserveForItsCompaction(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		const valueSize = 4 * reserve.MinSize
		require.NoError(t, commit(l, paddedRecord(1, valueSize)))
		require.NoError(t, l.Close())
		env := newTestEnv(disk, syncNever)
		env.Reserve = reserve.New(disk, disk, testRoot, env.SegmentSize)

		loadLog(t, env)
		env.Reserve.Refill()

		require.Greater(t, disk.sizeOf(reserve.BallastName), int64(valueSize))
	})
}

func TestRecoveryOmitsTrimmedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashedDisk(t)
		l, _ := loadLog(t, newTestEnv(disk, syncNever))

		require.NoError(t, l.Recover(false))
		synctest.Wait() // for the removal of the old file

		require.False(t, disk.contains(t, valueOf(1)))
		requireHolds(t, disk.Strict(), 2)
	})
}

func TestRecoveredLogLooksForNoKeyTablesIfItHasNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashedDisk(t)
		l, _ := loadLog(t, newTestEnv(disk, syncNever))

		require.NoError(t, l.Recover(false))
		synctest.Wait() // for the removal of the old file

		calls := disk.takeCalls()
		crashed := bucketdir.SegmentPath(testDir, 1)
		require.Contains(t, kindsOn(calls, crashed), crashfs.Remove)
		require.Empty(t, kindsOn(calls, bucketdir.KeyTablePath(crashed)))
	})
}

func TestBucketCanBeDeletedBeforeItsRecoveryIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashedDisk(t)
		l, _ := loadLog(t, newTestEnv(disk, syncNever))
		disk.inject(t, segmentFault(crashfs.Create, syscall.ENOSPC))
		require.NoError(t, l.Recover(false))

		require.NoError(t, l.Delete())
		require.NoError(t, l.Close())

		require.Empty(t, disk.Files())
	})
}

// followedLog returns a log with revision 1, and a Tail that has read that revision.
func followedLog(t *testing.T, disk *testDisk) (*Log, *Tail) {
	env := newTestEnv(disk, syncNever)
	lockDirectory(t, env)
	env.Progress = progress.NewWriter(disk, testRoot)
	l := createLog(t, env)
	require.NoError(t, commit(l, recordsOf(1)))
	tail, err := OpenTail(newReaderEnv(disk), testRoot, testDir, nil, new(progress.Notifier))
	require.NoError(t, err)
	t.Cleanup(func() { _ = tail.Close() })
	changes, err := tail.Next()
	require.NoError(t, err)
	require.Len(t, changes.Records, 1)
	return l, tail
}

func TestSizeOfATailGrowsWithTheActiveSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, tail := followedLog(t, newTestDisk(t))
		require.NoError(t, commit(l, recordsOf(2)))

		_, err := tail.Next()

		require.NoError(t, err)
		require.Equal(t, l.Size(), tail.Size())
	})
}

// A Tail reads the position before each frame. If that fails, the scan must not continue with the
// next frame.
func TestTailSkipsNoFrameAfterAFailedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newTestDisk(t)
		l, tail := followedLog(t, disk)
		require.NoError(t, commit(l, recordsOf(2)))
		require.NoError(t, commit(l, recordsOf(3)))
		scanBegins := segmentFault(crashfs.Size, nil)
		disk.inject(t, scanBegins, fault{kind: crashfs.ReadAt, suffix: progress.FileName, err: syscall.EIO})

		partial, err := tail.Next()
		require.ErrorIs(t, err, syscall.EIO)
		rest, err := tail.Next()
		require.NoError(t, err)

		var revisions []uint64
		for _, rec := range append(partial.Records, rest.Records...) {
			revisions = append(revisions, rec.Revision)
		}
		require.Equal(t, []uint64{2, 3}, revisions)
	})
}
