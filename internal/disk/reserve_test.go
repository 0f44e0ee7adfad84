package disk_test

import (
	"io/fs"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/stretchr/testify/assert"
)

const ballast = "db/" + reserve.BallastName

func newReserve(disk *crashfs.FS) *reserve.Reserve { return reserve.New(disk, disk, "db", 1<<20) }

func filled(t *testing.T) (*crashfs.FS, *reserve.Reserve) {
	disk := crashfs.New()
	require.NoError(t, disk.MakeDir("db"))
	r := newReserve(disk)
	r.Refill()
	return disk, r
}

// needsBallastSpace is work that finds the disk full while the ballast exists.
func needsBallastSpace(disk *crashfs.FS) func() error {
	return func() error {
		if _, err := disk.ReadFile(ballast); err == nil {
			return syscall.ENOSPC
		}
		return nil
	}
}

func TestUseReleasesAndRefills(t *testing.T) {
	disk, r := filled(t)
	require.NoError(t, r.Use(needsBallastSpace(disk)))
	require.False(t, r.IsDepleted())
	data, err := disk.ReadFile(ballast)
	require.NoError(t, err)
	require.Len(t, data, reserve.MinSize)

	require.ErrorIs(t, r.Use(func() error { return fs.ErrPermission }), fs.ErrPermission)
}

func TestLendKeepsSpaceForCompaction(t *testing.T) {
	const segment = 100 << 10
	disk, r := filled(t)
	r.Account(100*segment, segment)
	r.Refill()
	size := func() int {
		data, err := disk.ReadFile(ballast)
		require.NoError(t, err)
		return len(data)
	}
	for r.Lend() {
		require.True(t, r.IsDepleted())
	}
	require.Equal(t, segment+reserve.MinSize/2, size())
	for r.LendLast() {
		require.True(t, r.IsDepleted())
	}
	require.Equal(t, reserve.MinSize/2, size())
}

// A ballast that cannot be opened at first is not taken for a missing one.
func TestFindsBallastAfterFailedOpen(t *testing.T) {
	disk, _ := filled(t)
	disk.Fail(disk.Calls()+1, syscall.EMFILE)
	require.NoError(t, newReserve(disk).Use(needsBallastSpace(disk)))
}

func TestTurnsDoNotOverlapAndTheirWaitIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, r := filled(t)
		began := time.Now()
		var turns sync.WaitGroup
		for range 3 {
			turns.Go(func() {
				assert.True(t, r.InTurn(func() bool { time.Sleep(time.Second); return true }))
			})
		}
		turns.Wait()
		assert.Equal(t, 3*time.Second, time.Since(began))

		always := func() bool { return true }
		assert.False(t, r.InTurn(func() bool { return r.InTurn(always) }))
		assert.True(t, r.InTurn(always))
	})
}

// The buckets were created by a release whose reserve did not count them.
func TestReserveOfManyBucketsIsRefilledOnASmallDisk(t *testing.T) {
	disk, _ := filled(t)
	disk.SetCapacity(reserve.MinSize)
	r := newReserve(disk)
	r.AddBuckets(1000, 0)
	require.True(t, r.Lend())
	r.Account(1000, 1000)

	disk.SetCapacity(1 << 20)
	require.NoError(t, r.Wait(true))
	free, err := disk.Free("db")
	require.NoError(t, err)
	require.Greater(t, free, int64(1<<19))
}
