package wal

import (
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/progress"
	"github.com/revkv/kv/internal/filelog"
	"github.com/revkv/kv/internal/filelog/ondemand"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// runWithTail runs a test with a Tail that has read two records from a writer without positions.
func runWithTail(t *testing.T, test func(*testing.T, *Tail, *Log, *testDisk)) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, disk.WriteFile(filepath.Join(testRoot, format.MarkerName), nil))
		require.NoError(t, commit(l, recordsOf(1)))
		require.NoError(t, commit(l, recordsOf(2)))
		env := newReaderEnv(disk)
		env.OnDemand = true
		env.SegmentSize = 0 // so that it finds keys in any log
		tail, err := OpenTail(env, testRoot, testDir, nil, new(progress.Notifier))
		require.NoError(t, err)
		defer tail.Close()
		require.Equal(t, []uint64{1, 2}, nextRevisions(t, tail))
		time.Sleep(fastPollInterval)
		test(t, tail, l, disk)
	})
}

// nextRevisions returns the revisions of the next changes.
func nextRevisions(t *testing.T, tail *Tail) (revisions []uint64) {
	time.Sleep(fastPollInterval)
	changes, err := tail.Next()
	require.NoError(t, err)
	for _, rec := range changes.Records {
		revisions = append(revisions, rec.Revision)
	}
	return revisions
}

// Without positions, a Tail can read an append that then fails. Others can take its place, and they
// look corrupt from where it has ended.
func TestTailNoticesThatItsLastFrameWasUndone(t *testing.T) {
	runWithTail(t, func(t *testing.T, tail *Tail, l *Log, _ *testDisk) {
		require.NoError(t, l.set.active.file.Truncate(int64(tail.active.locations[1].offset)))
		_, err := tail.Next()
		require.ErrorIs(t, err, ErrRolledBack)
	})
	runWithTail(t, func(t *testing.T, tail *Tail, l *Log, _ *testDisk) {
		require.NoError(t, commit(l, recordsOf(3)))
		require.NoError(t, l.Sync())
		require.NoError(t, commit(l, recordsOf(4)))
		tail.lastCreated++ // as if the Tail had read another record,
		tail.active.end++  // which was a byte longer
		require.ErrorIs(t, tail.readFrames(new(Changes), 0), ErrRolledBack)
	})
}

// At the limit of mappings, each read opens a sealed segment by its name, which a restore can remove.
func TestMissingFileCountsAsARollback(t *testing.T) {
	require.ErrorIs(t, rolledBackIfGone(fs.ErrNotExist), ErrRolledBack)
}

// The position of a newer manifest may end before a frame that is complete.
func TestTailReadsNoFrameWithAnOutdatedPosition(t *testing.T) {
	runWithTail(t, func(t *testing.T, tail *Tail, l *Log, _ *testDisk) {
		require.NoError(t, commit(l, recordsOf(3)))
		var changes Changes
		require.NoError(t, tail.readFrames(&changes, progress.NewPosition(1, 0, progress.AllFrames)))
		require.Empty(t, changes.Records)
	})
}

func TestTailReadsItsSegmentToTheEndAfterCompaction(t *testing.T) {
	runWithTail(t, func(t *testing.T, tail *Tail, l *Log, _ *testDisk) {
		require.NoError(t, commit(l, recordsOf(3)))
		require.NoError(t, commit(l, recordsOf(4), 3))
		require.NoError(t, l.Compact(t.Context()))
		require.Equal(t, []uint64{3, 4}, nextRevisions(t, tail))
		require.NoError(t, commit(l, recordsOf(5)))
		require.Equal(t, []uint64{5}, nextRevisions(t, tail))
		require.Zero(t, tail.reader.Size, "the reader is not reset")
		require.Empty(t, nextRevisions(t, tail))
		require.Zero(t, tail.reader, "an idle Tail keeps its buffer")
	})
}

// The Tail reads the tombstone of a record after compaction has copied the record, and before that is
// committed.
func TestTailRevivesNoRecordThatCompactionHasCopied(t *testing.T) {
	runWithTail(t, func(t *testing.T, tail *Tail, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, paddedRecord(3, 5000)))
		require.NoError(t, commit(l, recordsOf(4), 1))
		require.NoError(t, l.Seal())
		require.NoError(t, commit(l, nil, 1))
		trim := fault{kind: crashfs.WriteAt, suffix: format.SegmentName(3)}
		trim.then = func() {
			assert.NoError(t, l.Append(nil, []uint64{4}))
			l.Publish()
			nextRevisions(t, tail)
		}
		disk.inject(t, trim)
		require.NoError(t, l.CompactSealed(t.Context()))
		nextRevisions(t, tail)
		_, err := tail.Value(4)
		require.ErrorIs(t, err, store.ErrNotFound)
	})
}

func TestCloseOfATailWaitsForReads(t *testing.T) {
	runWithTail(t, func(t *testing.T, tail *Tail, _ *Log, disk *testDisk) {
		read := func() []byte {
			values := [][]byte{valueOf(1)}
			tail.ReadValues(filelog.Scan{}, []uint64{1}, values)
			return values[0]
		}
		closed := make(chan error, 1)
		disk.inject(t, fault{kind: crashfs.ReadAt, then: func() {
			go func() { closed <- tail.Close() }()
			synctest.Wait()
			require.Empty(t, closed)
			require.Nil(t, read(), "a read has begun during Close")
		}})
		require.NotNil(t, read())
		require.NoError(t, <-closed)
	})
}

func TestClosedTail(t *testing.T) {
	runWithTail(t, func(t *testing.T, tail *Tail, _ *Log, _ *testDisk) {
		earlier := tail.Records()
		require.NoError(t, tail.Close())
		_, nextErr := tail.Next()
		_, findErr := tail.Find(ondemand.Key("k"))
		errs := []error{nextErr, findErr}
		for _, err := range earlier {
			errs = append(errs, err)
		}
		tail.StopFinding()
		for _, err := range tail.Records() {
			errs = append(errs, err)
		}
		require.Equal(t, slices.Repeat([]error{store.ErrClosed}, 4), errs)
		require.Empty(t, tail.all())
	})
}
