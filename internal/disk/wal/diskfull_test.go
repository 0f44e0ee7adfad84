package wal

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// logWithReserve returns a log with revision 1, in a database whose reserve is full.
func logWithReserve(t *testing.T) (*Log, *testDisk) {
	const otherBuckets, theirSegment = 1 << 20, 2 * reserve.MinSize // bytes
	disk := newTestDisk(t)
	env := newTestEnv(disk, syncNever)
	env.Reserve = reserve.New(disk, disk, testRoot, env.SegmentSize)
	env.Reserve.Account(otherBuckets, theirSegment)
	env.Reserve.Refill()
	l := createLog(t, env)
	require.NoError(t, commit(l, paddedRecord(1, 1000))) // so that its frame does not count as garbage
	return l, disk
}

// fill leaves no free space.
func (d *testDisk) fill() { d.SetCapacity(d.sizeOf("")) }

// markersOf returns delete markers of about a kilobyte each.
func markersOf(first uint64, n int) []store.Record {
	recs := make([]store.Record, n)
	for i := range recs {
		recs[i] = store.Record{Revision: first + uint64(i), Operation: store.Delete, Key: strings.Repeat("k", 1000)}
	}
	return recs
}

// The reserve is lent in steps, and the markers need several.
func TestMarkersBorrowFromTheReserveUntilTheyFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const markers = 50
		l, disk := logWithReserve(t)
		disk.fill()

		require.NoError(t, commit(l, markersOf(2, markers), 1))

		require.NoError(t, l.Sync())
		reopened, _ := loadLog(t, newReaderEnv(disk.Strict()))
		require.EqualValues(t, 1+markers, reopened.Newest())
	})
}

func TestValuesGetTheSpaceOfGarbage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const valueSize = 5000
		l, disk := logWithReserve(t)
		require.NoError(t, commit(l, paddedRecord(2, 2*valueSize), 2))
		disk.fill()

		require.NoError(t, commit(l, paddedRecord(3, valueSize)))

		require.NoError(t, l.Sync())
		requireHolds(t, disk.Strict(), 1, 3)
	})
}

func TestReserveIsKeptIfAnAppendCannotUseIt(t *testing.T) {
	full := segmentFault(crashfs.WriteAt, syscall.ENOSPC)
	for name, c := range map[string]struct {
		recs   []store.Record
		faults []fault
		want   error
	}{
		"a value on a full disk": {recordsOf(2), []fault{full}, syscall.ENOSPC},
		"an invalid marker":      {markersOf(1, 1), nil, store.ErrOrder},
		"a marker on a bad disk": {markersOf(2, 1), []fault{segmentFault(crashfs.WriteAt, syscall.EIO)}, syscall.EIO},
		"a marker in doubt":      {markersOf(2, 1), []fault{full, segmentFault(crashfs.Sync, syscall.ENOSPC)}, store.ErrFailed},
	} {
		runInBubble(t, name, func(t *testing.T) {
			l, disk := logWithReserve(t)
			ballast := disk.sizeOf(reserve.BallastName)
			disk.inject(t, c.faults...)

			require.ErrorIs(t, commit(l, c.recs), c.want)

			require.Equal(t, ballast, disk.sizeOf(reserve.BallastName))
		})
	}
}

// The log has no garbage, but the compaction of another bucket can free space at any time.
func TestValueIsAcceptedIfSpaceBecomesFreeDuringItsAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := logWithReserve(t)
		require.True(t, l.env.Reserve.Lend())
		disk.inject(t, fault{kind: crashfs.WriteAt, suffix: reserve.BallastName, err: syscall.ENOSPC})

		require.NoError(t, commit(l, recordsOf(2)))

		requireHolds(t, disk.Everything(), 1, 2)
	})
}

func TestReserveGrowsWheneverTheActiveSegmentHasDoubled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 * firstAccountAt
		disk := newTestDisk(t)
		env := newTestEnv(disk, syncNever)
		env.SegmentSize = 32 << 20
		env.Reserve = reserve.New(disk, disk, testRoot, env.SegmentSize)
		l := createLog(t, env)
		for _, first := range []uint64{1, 3} {
			require.NoError(t, commit(l, paddedRecord(first, size)))
			ballast := disk.sizeOf(reserve.BallastName)
			require.Greater(t, ballast, int64(size))
			require.NoError(t, commit(l, paddedRecord(first+1, size/2), first, first+1))
			require.Equal(t, ballast, disk.sizeOf(reserve.BallastName))
			require.NoError(t, l.Compact(t.Context())) // shrinks the reserve
		}
	})
}

// An attempt to start a segment or to compact releases the reserve and refills it, so there is
// always something to lend again.
func TestMarkerThatNeverFitsIsRejected(t *testing.T) {
	const directories = 2
	// The reserve has two files, so one too many leaves too few for a segment and a manifest.
	tooManyFiles := func(d *testDisk) { d.SetQuota(crashfs.Quota{Files: len(d.Files()) + directories - 1}) }
	withHeaders := markersOf(3, 1)
	withHeaders[0].Operation |= store.HasHeaders
	withHeaders[0].Value = []byte("\r\n")
	for name, c := range map[string]struct {
		limit   func(*testDisk)
		reopens bool
		recs    []store.Record
	}{
		"no file for the first segment":    {tooManyFiles, true, markersOf(3, 1)},
		"no file for a higher version":     {tooManyFiles, false, withHeaders},
		"more markers than the disk holds": {(*testDisk).fill, false, markersOf(3, 500)},
	} {
		runInBubble(t, name, func(t *testing.T) {
			l, disk := logWithReserve(t)
			require.NoError(t, commit(l, paddedRecord(2, 1000), 2))
			if c.reopens {
				require.NoError(t, l.Close())
				l, _ = loadLog(t, l.env)
				require.NoError(t, l.Recover(true))
			}
			c.limit(disk)
			const maxCalls = 10_000
			disk.StopAt(disk.Calls() + maxCalls) // ends an endless loop with another error

			err := commit(l, c.recs, 1)

			require.NotErrorIs(t, err, crashfs.ErrPowerCut)
			require.True(t, fsutil.IsFull(err), "%v", err)
			disk.SetQuota(crashfs.Quota{})
			disk.SetCapacity(-1)
			require.NoError(t, commit(l, c.recs, 1))
		})
	}
}

func TestOnlyRetriesAfterAShortfallCount(t *testing.T) {
	disk := newTestDisk(t)
	r := reserve.New(disk, disk, testRoot, 1<<20)
	var limit retryLimit
	for shortfalls := range 10 {
		for range 20 {
			require.Equal(t, shortfalls > 8, limit.isReached(r), "after %d", shortfalls)
		}
		require.ErrorIs(t, r.Use(func() error { return syscall.ENOSPC }), syscall.ENOSPC)
	}
}
