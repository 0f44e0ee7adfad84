package wal

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/internal/filelog/ondemand"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// untilIdle is enough time for a log to notice that it is idle.
const untilIdle = 3 * idleInterval

// idleLogWithGarbage returns a log with a trimmed revision and its successor.
func idleLogWithGarbage(t *testing.T, env *Env, dir string, trimmed uint64) *Log {
	l := createLogIn(t, env, dir)
	require.NoError(t, commit(l, recordsOf(trimmed, trimmed+1)))
	require.NoError(t, commit(l, nil, trimmed))
	pass(untilIdle)
	return l
}

func TestReclaimRewritesOnlyForMuchGarbage(t *testing.T) {
	for name, c := range map[string]struct {
		trim     []uint64
		onDemand bool
		removed  int // segments
	}{
		"much":              {[]uint64{1, 2}, false, 1},
		"little":            {[]uint64{2, 5}, false, 0},
		"much, on demand":   {[]uint64{1, 2}, true, 1},
		"little, on demand": {[]uint64{2, 5}, true, 0},
	} {
		runInBubble(t, name, func(t *testing.T) {
			env, disk := newLockedEnv(t, syncNever)
			env.SegmentSize = 256 << 10
			env.Reserve = reserve.New(disk, disk, testRoot, env.SegmentSize)
			env.OnDemand = c.onDemand
			l := createLog(t, env)
			// With such a header, the garbage is too small a share of a file for other compactions.
			require.NoError(t, l.SetConfig(make([]byte, 14<<10)))
			for _, recs := range [][]store.Record{append(paddedRecord(1, 1000), paddedRecord(2, 200)...), markersOf(3, 1)} {
				require.NoError(t, commit(l, recs))
				require.NoError(t, l.Close())
				l, _ = loadLog(t, env)
				require.NoError(t, l.Recover(true))
			}
			if _, finding := l.StartFinding(); finding {
				_, err := l.Find(ondemand.Key("k"))
				require.NoError(t, err)
			}
			require.NoError(t, commit(l, append(paddedRecord(4, 200), paddedRecord(5, 30)...)))
			require.NoError(t, commit(l, nil, c.trim...))
			before := l.Manifest().Segments

			pass(untilIdle + quietPeriod)

			require.Equal(t, before[c.removed:], l.Manifest().Segments)
			require.Equal(t, c.onDemand && c.removed == 0, l.set.indexesPending.Load())
			require.Nil(t, l.reclaimer.timer)
		})
	}
}

// The timer has fired, but the reclaim of another bucket goes first.
func TestAppendPostponesAQueuedReclaim(t *testing.T) {
	for name, after := range map[string]func(*Log){
		"pending":   func(*Log) {},
		"published": (*Log).Publish,
		"idle again": func(l *Log) {
			l.Publish()
			pass(untilIdle)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			env, disk := newLockedEnv(t, syncNever)
			idleLogWithGarbage(t, env, filepath.Join(testRoot, "2-b"), 8)
			l := idleLogWithGarbage(t, env, testDir, 1)
			resume := make(chan struct{})
			disk.inject(t, fault{kind: crashfs.Create, then: func() { <-resume }})
			pass(quietPeriod)

			require.NoError(t, l.Append(recordsOf(3), nil))
			after(l)
			close(resume)
			synctest.Wait()

			l.Publish()
			require.False(t, disk.contains(t, valueOf(8)))
			require.True(t, disk.contains(t, valueOf(1)))
		})
	}
}

func TestFailedReclaimIsRetriedUnlessTheLogHasStopped(t *testing.T) {
	for retries, failure := range map[bool]fault{
		true:  segmentFault(crashfs.Create, syscall.EIO),
		false: {kind: crashfs.Sync, suffix: format.SegmentName(1), err: syscall.EIO},
	} {
		synctest.Test(t, func(t *testing.T) {
			env, disk := newLockedEnv(t, syncNever)
			messages := captureMessages(env)
			l := idleLogWithGarbage(t, env, testDir, 1)
			disk.inject(t, failure)

			pass(2 * quietPeriod)

			require.Equal(t, retries, strings.Contains(messages.String(), "cannot compact an idle bucket"))
			require.Equal(t, retries, !disk.contains(t, valueOf(1)))
			require.Nil(t, l.reclaimer.timer)
		})
	}
}
