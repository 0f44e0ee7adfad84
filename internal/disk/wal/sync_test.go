package wal

import (
	"bytes"
	"log/slog"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// syncPeriod is the Env.SyncInterval of logs that sync periodically.
const syncPeriod = time.Second

// pass lets time pass in a bubble, and waits for the work that is due by then.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

// captureMessages returns the text that the logs of env write to their logger.
func captureMessages(env *Env) *strings.Builder {
	messages := new(strings.Builder)
	env.Logger = slog.New(slog.NewTextHandler(messages, nil))
	return messages
}

func TestAppendsDoNotPostponeThePeriodicSync(t *testing.T) {
	runWithLog(t, syncPeriod, func(t *testing.T, l *Log, disk *testDisk) {

		require.NoError(t, commit(l, recordsOf(1)))
		pass(syncPeriod / 2)
		require.NoError(t, commit(l, recordsOf(2)))
		pass(syncPeriod / 2)

		requireHolds(t, disk.Strict(), 1, 2)
	})
}

func TestLargeSegmentIsSyncedShortlyBeforeItsRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segmentSize, valueSize = 2 << 20, 100 << 10 // the 20th value passes 15/16 of that
		disk := newTestDisk(t)
		env := newTestEnv(disk, syncNever)
		env.SegmentSize = segmentSize * segmentSizeRange
		l := createLog(t, env)
		var written []uint64
		write := func() {
			written = append(written, uint64(len(written)+1))
			recs := recordsOf(uint64(len(written)))
			recs[0].Value = append(recs[0].Value, bytes.Repeat([]byte("."), valueSize)...)
			require.NoError(t, commit(l, recs))
		}
		for range 19 {
			write()
		}
		requireHolds(t, disk.Strict())

		write()
		require.Empty(t, l.set.sealed)
		requireHolds(t, disk.Strict(), written...)
	})
}

func TestSyncWithoutADescriptorCanBeRetried(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))

		disk.exhaustDescriptors()
		require.ErrorIs(t, l.Sync(), vfs.ErrUnopened)
		disk.restoreDescriptors()

		require.NoError(t, l.Sync())
		requireHolds(t, disk.Strict(), 1)
	})
}

func TestPeriodicSyncWithoutADescriptorRetries(t *testing.T) {
	runWithLog(t, syncPeriod, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		disk.exhaustDescriptors()
		pass(syncPeriod)
		requireHolds(t, disk.Strict())

		disk.restoreDescriptors()
		pass(syncPeriod)

		requireHolds(t, disk.Strict(), 1)
	})
}

func TestFailedPeriodicSyncIsLoggedOnce(t *testing.T) {
	for cause, want := range map[error]string{
		syscall.ENOSPC: "the next write copies the segment",
		syscall.EIO:    "bucket accepts no more writes",
	} {
		runWithLog(t, syncPeriod, func(t *testing.T, l *Log, disk *testDisk) {
			messages := captureMessages(l.env)
			require.NoError(t, commit(l, recordsOf(1)))
			disk.inject(t, segmentFault(crashfs.Sync, cause))

			pass(2 * syncPeriod)

			require.Contains(t, messages.String(), want)
			require.Equal(t, 1, strings.Count(messages.String(), "\n"), messages)
		})
	}
}

func TestPeriodicSyncDuringCloseLogsNoError(t *testing.T) {
	runWithLog(t, syncPeriod, func(t *testing.T, l *Log, disk *testDisk) {
		messages := captureMessages(l.env)
		require.NoError(t, commit(l, recordsOf(1)))
		require.True(t, l.work.start(func() { time.Sleep(2 * syncPeriod) })) // Close waits for it

		require.NoError(t, l.Close())

		require.Empty(t, messages.String())
		requireHolds(t, disk.Strict(), 1)
	})
}

func TestPeriodicSyncDoesNotKeepAClosedLogInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := newTestEnv(newTestDisk(t), time.Hour)
		require.NoError(t, createLog(t, env).Close())
		l, _, err := Load(env, testDir) // loadLog would keep it until the end of the test
		require.NoError(t, err)
		require.NoError(t, l.Recover(true))
		require.NoError(t, commit(l, recordsOf(1)))
		segments := weak.Make(l.set)

		require.NoError(t, l.Close())

		const attempts = 10
		for i := 0; i < attempts && segments.Value() != nil; i++ {
			pass(time.Second) // the runtime drops stopped timers lazily
			runtime.GC()
		}
		require.True(t, segments.Value() == nil, "the segments are still in memory")
	})
}

func TestSyncOfAClosedLogFails(t *testing.T) {
	l := createLog(t, newTestEnv(newTestDisk(t), syncNever))
	require.NoError(t, l.Close())

	require.ErrorIs(t, l.Sync(), store.ErrClosed)
}

// The poisoned segment cannot be copied before the pending append is published.
func TestFailedSyncDuringAnAppendIsReported(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		require.NoError(t, l.Append(recordsOf(2), nil))
		disk.inject(t, segmentFault(crashfs.Sync, syscall.ENOSPC))

		require.ErrorIs(t, l.Sync(), syscall.ENOSPC)

		l.Publish()
		require.NoError(t, l.Sync())
		requireHolds(t, disk.Strict(), 1, 2)
	})
}

func TestSyncOfAReaderChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashedDisk(t)
		l, _ := loadLog(t, newReaderEnv(disk))
		disk.takeCalls()

		require.NoError(t, l.Sync())

		require.Empty(t, disk.takeCalls())
	})
}

func TestIdleLogClosesItsDescriptorDespiteSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env, disk := newLockedEnv(t, syncAlways)
		l := createLog(t, env)
		others := disk.descriptors()
		require.NoError(t, commit(l, recordsOf(1)))
		require.Equal(t, others+1, disk.descriptors())

		for range 6 {
			require.NoError(t, l.Sync())
			pass(idleInterval / 2)
		}

		require.Equal(t, others, disk.descriptors())
	})
}
