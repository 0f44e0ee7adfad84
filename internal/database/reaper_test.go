package database

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/wallclock"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const expiringValue = "a value that expires after an hour"

// reopenedWithADeadline returns a database whose unused bucket a has expiringValue.
func reopenedWithADeadline(t *testing.T, disk *crashfs.FS) *DB {
	db := openIn(t, disk)
	b := create(t, db, config("a"))
	require.NoError(t, tryPut(t, b, "expires", expiringValue, time.Hour))
	put(t, b, "stays", "v")
	require.NoError(t, db.Close())
	return openIn(t, disk)
}

func hasExpiringValue(t *testing.T, disk *crashfs.FS) bool {
	return slices.ContainsFunc(disk.Files(), func(f crashfs.Info) bool {
		data, err := disk.ReadFile(f.Name)
		require.NoError(t, err)
		return bytes.Contains(data, []byte(expiringValue))
	})
}

func sleep(d time.Duration) {
	synctest.Sleep(d)
}

func TestReaperRemovesExpiredValuesOfAnUnusedBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db := reopenedWithADeadline(t, disk)
		sleep(59 * time.Minute)
		require.True(t, hasExpiringValue(t, disk))
		sleep(2 * time.Minute)
		require.False(t, hasExpiringValue(t, disk))

		b, err := db.find("a")
		require.NoError(t, err)
		require.True(t, b.IsUnused())
		require.True(t, b.empty.Load(), "the engine was not emptied")
		require.Equal(t, "v", get(t, load(t, db, "a"), "stays"))
	})
}

func TestReaperDoesNotReopenALogDuringABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := reopenedWithADeadline(t, crashfs.New())
		b, err := db.find("a")
		require.NoError(t, err)
		require.NoError(t, db.backups.enter(t.Context()))
		sleep(2 * time.Hour)
		require.False(t, b.empty.Load(), "the log was reopened during a backup")

		db.backups.leave()
		synctest.Wait()
		require.True(t, b.empty.Load())
	})
}

// The timer stands still while the machine sleeps, so it must not run until a distant visit.
func TestReaperChecksADistantVisit(t *testing.T) {
	v := visit{at: time.Now().Add(time.Hour).UnixNano()}
	require.Equal(t, wallclock.MaxPause, v.timerPause())
}
