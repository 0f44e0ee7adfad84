package wal

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// tornBytes is how much of a frame a torn write leaves. Later frames of the tests are shorter, so
// they do not cover these bytes.
const tornBytes = 1000

func tornWrite(err error) fault {
	f := segmentFault(crashfs.WriteAt, err)
	f.written = tornBytes
	return f
}

// An error other than store.ErrFailed promises that the append never reappears.
func TestAppendInDoubtStopsTheLog(t *testing.T) {
	failedSync := segmentFault(crashfs.Sync, syscall.ENOSPC)
	for name, faults := range map[string][]fault{
		"the rollback of a write is not synced": {tornWrite(syscall.ENOSPC), failedSync},
		"the rollback of a sync is not synced":  {failedSync, failedSync},
		"the truncation fails":                  {failedSync, segmentFault(crashfs.Truncate, syscall.EIO)},
		// The next append would not retry it, because a poisoned segment is never written again.
		"the truncation of a poisoned segment is denied": {failedSync, segmentFault(crashfs.Truncate, syscall.EROFS)},
	} {
		runInBubble(t, name, func(t *testing.T) {
			disk := newTestDisk(t)
			l := createLog(t, newTestEnv(disk, syncAlways))
			require.NoError(t, commit(l, recordsOf(1)))
			disk.inject(t, faults...)

			require.ErrorIs(t, commit(l, paddedRecord(2, 2*tornBytes)), store.ErrFailed)

			require.ErrorIs(t, commit(l, recordsOf(3)), store.ErrFailed)
			require.ErrorIs(t, l.Close(), store.ErrFailed)
			requireHolds(t, disk.Strict(), 1)
		})
	}
}

func TestAppendStaysInDoubtUntilItsRollbackIsSynced(t *testing.T) {
	runWithLog(t, syncAlways, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.inject(t, tornWrite(syscall.ENOSPC), segmentFault(crashfs.Truncate, syscall.ENOSPC))
		require.ErrorIs(t, commit(l, paddedRecord(2, 2*tornBytes)), syscall.ENOSPC)
		require.NoError(t, l.Failure())

		disk.inject(t, segmentFault(crashfs.Sync, syscall.ENOSPC))

		require.ErrorIs(t, commit(l, recordsOf(3)), store.ErrFailed)
	})
}

// The failed sync is that after the removal of the index, which may reappear without harm.
func TestFailedSealAfterARollbackStopsNoWrites(t *testing.T) {
	runWithLog(t, syncAlways, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1, 2), 1))
		disk.inject(t, segmentFault(crashfs.WriteAt, syscall.EIO))
		require.ErrorIs(t, commit(l, recordsOf(3)), syscall.EIO)

		disk.inject(t, fault{kind: crashfs.Rename, err: syscall.ENOSPC}, segmentFault(crashfs.Sync, syscall.ENOSPC))
		require.ErrorIs(t, l.Seal(), syscall.ENOSPC)

		require.NoError(t, commit(l, recordsOf(4)))
		requireHolds(t, disk.Strict(), 2, 4)
	})
}

func TestPostponedRollbackLeavesNoBytesBehind(t *testing.T) {
	obstacles := map[string]func(*testDisk) []fault{
		"full disk": func(*testDisk) []fault {
			return []fault{tornWrite(syscall.ENOSPC), segmentFault(crashfs.Truncate, syscall.ENOSPC)}
		},
		"read-only disk": func(*testDisk) []fault {
			return []fault{tornWrite(syscall.ENOSPC), segmentFault(crashfs.Truncate, syscall.EROFS)}
		},
		"no descriptor": func(disk *testDisk) []fault {
			write := tornWrite(syscall.ENOSPC)
			write.then = disk.exhaustDescriptors
			return []fault{write}
		},
	}
	for name, faults := range obstacles {
		failAppend := func(t *testing.T) (*Log, *testDisk) {
			disk := newTestDisk(t)
			l := createLog(t, newTestEnv(disk, syncNever))
			require.NoError(t, commit(l, recordsOf(1)))
			disk.inject(t, faults(disk)...)
			require.ErrorIs(t, commit(l, paddedRecord(2, 2*tornBytes)), syscall.ENOSPC)
			disk.restoreDescriptors()
			return l, disk
		}
		runInBubble(t, name+", then an append", func(t *testing.T) {
			l, disk := failAppend(t)

			require.NoError(t, commit(l, recordsOf(3)))

			_, torn := loadLog(t, newReaderEnv(disk.Everything()))
			require.Nil(t, torn)
			requireHolds(t, disk.Everything(), 1, 3)
		})
		runInBubble(t, name+", then Close", func(t *testing.T) {
			l, disk := failAppend(t)

			require.NoError(t, l.Close())

			requireHolds(t, disk.Strict(), 1)
		})
	}
}

// The whole frame is in the page cache, and the disk is too full to truncate or copy the segment.
func TestRejectedAppendDoesNotReappearWithoutTruncation(t *testing.T) {
	runWithLog(t, syncAlways, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.inject(t,
			segmentFault(crashfs.Sync, syscall.ENOSPC),
			segmentFault(crashfs.Truncate, syscall.ENOSPC),
			segmentFault(crashfs.Create, syscall.ENOSPC),
		)

		require.ErrorIs(t, commit(l, recordsOf(2)), syscall.ENOSPC)

		require.NoError(t, l.Failure())
		requireHolds(t, disk.Everything(), 1)
	})
}

func TestRollbackSyncsEarlierAppends(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.inject(t, segmentFault(crashfs.WriteAt, syscall.EIO))
		require.ErrorIs(t, commit(l, recordsOf(2)), syscall.EIO)
		disk.takeCalls()

		require.NoError(t, l.Sync())

		require.Empty(t, disk.takeCalls())
		requireHolds(t, disk.Strict(), 1)
	})
}

// A sync is much slower if the length of the file has changed.
func TestPreallocationResumesAfterARollback(t *testing.T) {
	runWithLog(t, syncAlways, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, paddedRecord(1, 1000)))
		disk.inject(t, segmentFault(crashfs.WriteAt, syscall.EIO))
		require.ErrorIs(t, commit(l, recordsOf(2)), syscall.EIO)
		require.NoError(t, commit(l, recordsOf(3)))
		size := disk.sizeOf(segmentSuffix)

		require.NoError(t, commit(l, recordsOf(4)))

		require.Equal(t, size, disk.sizeOf(segmentSuffix))
	})
}

func TestAppendWithoutADescriptorNeedsNoRollback(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.takeCalls()

		disk.exhaustDescriptors()
		require.ErrorIs(t, commit(l, recordsOf(2)), vfs.ErrUnopened)
		disk.restoreDescriptors()
		require.NoError(t, commit(l, recordsOf(3)))

		require.Equal(t, []crashfs.Kind{crashfs.WriteAt}, kindsOn(disk.takeCalls(), segmentSuffix))
		requireHolds(t, disk.Everything(), 1, 3)
	})
}

// The file may belong to another program by now.
func TestMovedSegmentStopsTheLogAndIsNotTruncated(t *testing.T) {
	runWithLog(t, syncAlways, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, paddedRecord(1, 1000))) // preallocates for the next append
		disk.takeCalls()
		disk.reportMoved()

		err := commit(l, recordsOf(2))

		require.ErrorIs(t, err, store.ErrFailed)
		require.ErrorIs(t, err, store.ErrDirectoryLost)
		require.Equal(t, 1, strings.Count(err.Error(), store.ErrDirectoryLost.Error()), err)
		require.NotContains(t, kindsOn(disk.takeCalls(), segmentSuffix), crashfs.Truncate)
	})
}

// A second fsync of the file would succeed, although the first has lost the append.
func TestSyncAfterAFailedSyncCopiesTheSegment(t *testing.T) {
	runWithLog(t, time.Second, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.inject(t, segmentFault(crashfs.Sync, syscall.ENOSPC))
		synctest.Sleep(time.Second)
		requireHolds(t, disk.Strict())

		require.NoError(t, l.Sync())

		requireHolds(t, disk.Strict(), 1)
	})
}

// Concurrent callers of Log.Sync find the same frames unsynced, and then sync one after the other.
func TestSyncOfDurableFramesCostsNoFsync(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		seg := l.set.active
		disk.takeCalls()

		require.NoError(t, seg.sync(seg.end))
		require.NoError(t, seg.sync(seg.end))

		require.Equal(t, []crashfs.Kind{crashfs.Sync}, kindsOn(disk.takeCalls(), segmentSuffix))
	})
}

// failedFirstSync poisons the first segment.
var failedFirstSync = fault{kind: crashfs.Sync, suffix: format.SegmentName(1), err: syscall.ENOSPC}

func TestSegmentGrowsUpToTheLimitOfTheFormatIfRotationsFail(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		messages := captureMessages(l.env)
		noFile := segmentFault(crashfs.Create, syscall.EIO)
		require.NoError(t, commit(l, recordsOf(1)))
		disk.inject(t, noFile, noFile) // for the rotation, and for the preparation of the next

		require.NoError(t, commit(l, paddedRecord(2, firstRotateAt)))
		require.Contains(t, messages.String(), "cannot create a segment")
		disk.takeCalls()
		l.directory.mu.Lock()
		require.NoError(t, commit(l, recordsOf(3)))
		l.directory.mu.Unlock()
		require.Len(t, disk.takeCalls(), 1, "the next append only writes, and waits for no manifest")

		disk.inject(t, noFile)
		l.set.active.saved.total = format.MaxEnd - l.set.active.end // as if by compressed values
		require.ErrorIs(t, commit(l, recordsOf(4)), syscall.EIO)
	})
}

// The manifest on the disk may list the segment as sealed.
func TestSegmentDoesNotGrowAfterARotationHasStoppedTheLog(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.inject(t, fault{kind: crashfs.Rename}, fault{kind: crashfs.SyncDir, err: syscall.EIO})

		require.ErrorIs(t, commit(l, paddedRecord(2, firstRotateAt)), store.ErrFailed)

		require.Less(t, disk.sizeOf(format.SegmentName(1)), int64(firstRotateAt))
	})
}

func TestSegmentThatARotationPoisonsIsNotWrittenAgain(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.inject(t, failedFirstSync)
		disk.takeCalls()

		require.NoError(t, commit(l, paddedRecord(2, firstRotateAt)))

		kinds := kindsOn(disk.takeCalls(), format.SegmentName(1))
		changes := slices.DeleteFunc(kinds, func(kind crashfs.Kind) bool { return !kind.Changes() })
		require.Equal(t, []crashfs.Kind{crashfs.WriteAt, crashfs.Sync, crashfs.Remove}, changes)
	})
}

func TestFailedChangeOfVersionLeavesNoSegment(t *testing.T) {
	disk := newTestDisk(t)
	l := createLog(t, newTestEnv(disk, syncNever))
	l.SetCompression(true)
	disk.inject(t, segmentFault(crashfs.WriteAt, nil), segmentFault(crashfs.WriteAt, syscall.EIO))

	require.ErrorIs(t, l.Append(paddedRecord(1, 1000), nil), syscall.EIO)

	require.Zero(t, disk.sizeOf(segmentSuffix))
}
