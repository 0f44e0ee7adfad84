package tests_test

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A reissue is a key that was deleted and written again, while its twin was only overwritten.
type reissue struct {
	key, twin string
	deleted   uint64
}

func reissueKey(t *testing.T, b *kv.Bucket, number int, markerTTL time.Duration) reissue {
	r := reissue{key: fmt.Sprint("user.", 2*number), twin: fmt.Sprint("user.", 2*number+1)}
	revise(t, b, r.key, "revoked")
	revise(t, b, r.twin, "good")
	var err error
	r.deleted, err = b.Delete(t.Context(), r.key, kv.KeyTTL(markerTTL))
	require.NoError(t, err)
	revise(t, b, r.key, "new")
	revise(t, b, r.twin, "mistake")
	return r
}

func (r reissue) requireDeleted(t *testing.T, b *kv.Bucket) {
	t.Helper()
	require.ErrorIs(t, errOf(b.GetAt(t.Context(), r.key, r.deleted)), kv.ErrHistoryTrimmed, r.key)
}

func (r reissue) requireExact(t *testing.T, b *kv.Bucket) {
	t.Helper()
	r.requireDeleted(t, b)
	require.NoError(t, errOf(b.GetAt(t.Context(), r.key, r.deleted-1)), r.key)
	require.NoError(t, errOf(b.GetAt(t.Context(), r.twin, r.deleted)), r.twin)
}

// The service runs for many TTLs, so the ends are saved more often than losses are.
func TestExpiredMarkersConcernOnlyTheirKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, b := openCache(t, disk, kv.Config{Bucket: "B", History: 3})
		live, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
		require.NoError(t, err)
		defer live.Close()
		var all []reissue
		for i := range 200 {
			all = append(all, reissueKey(t, b, i, time.Minute))
			sleepAndSettle(10 * time.Second)
			require.NoError(t, errOf(bucketB(t, live).GetAt(t.Context(), all[i].key, all[i].deleted-1)))
		}
		sleepAndSettle(time.Minute)
		for _, r := range all {
			revise(t, b, r.key, "third") // the marker takes no place in the history
		}
		requireExact := func(b *kv.Bucket) {
			t.Helper()
			for _, r := range all {
				r.requireExact(t, b)
			}
		}
		requireExact(b)
		requireExact(bucketB(t, live))
		requireExact(bucketB(t, openOn(t, disk.Strict())))
		require.NoError(t, db.Close())
		for range 2 {
			db = openOn(t, disk)
			requireExact(bucketB(t, db))
			require.NoError(t, db.Close())
		}
		require.NoError(t, openOn(t, disk).Close()) // without a load
		requireExact(bucketB(t, openOn(t, disk)))
	})
}

func TestShortLivedMarkersNeedFewSaves(t *testing.T) {
	callsWith := func(t *testing.T, history uint8) int {
		disk := crashfs.New()
		db, b := openCache(t, disk, kv.Config{Bucket: "B", History: history}, kv.SyncNever())
		var all []reissue
		for i := range 500 {
			all = append(all, reissueKey(t, b, i, time.Millisecond))
			sleepAndSettle(5 * time.Millisecond)
		}
		calls := int(disk.Calls())
		crashed := bucketB(t, openOn(t, disk.Everything()))
		require.NoError(t, db.Close())
		reopened := bucketB(t, openOn(t, disk))
		for _, r := range all {
			r.requireDeleted(t, crashed)
			if history > 2 { // otherwise the deleted value is trimmed
				r.requireExact(t, reopened)
			}
		}
		return calls
	}
	synctest.Test(t, func(t *testing.T) { require.Less(t, callsWith(t, 3), callsWith(t, 2)+500) })
}

// The erasure is not synced, but the next save forgets the end of the erased value.
func TestPowerCutRevivesNoValueWithoutItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, b := openCache(t, disk, kv.Config{Bucket: "B", History: 3}, kv.SyncNever())
		erased := reissueKey(t, b, 0, time.Minute)
		sleepAndSettle(time.Hour)
		reissueKey(t, b, 1, time.Minute)
		require.NoError(t, db.Sync(t.Context()))
		require.NoError(t, errOf(b.Erase(t.Context(), erased.key, math.MaxUint64)))
		sleepAndSettle(time.Hour)
		erased.requireDeleted(t, bucketB(t, openOn(t, disk.Strict())))
	})
}

func TestEndsLeaveWithTheirValues(t *testing.T) {
	testsize.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		defer db.Close()
		b := apitest.NewBucket(t, db, kv.Config{History: 3})
		growth := heapGrowth(func() {
			for i := range 30_000 {
				reissueKey(t, b, i, time.Minute)
			}
			sleepAndSettle(time.Hour)
			require.NoError(t, errOf(b.Erase(t.Context(), ">", math.MaxUint64)))
		})
		require.Less(t, growth, int64(400<<10))
	})
}

// Each segment begins with the catalog entry. If that filled it, each write would start a new one.
func TestEndsTakeNoSpaceInSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segmentSize, reissues, writes = 4 << 10, 2000, 200
		disk := crashfs.New()
		cfg := kv.Config{Bucket: "B", History: 3}
		db, b := openCache(t, disk, cfg, kv.SyncNever())
		for i := range reissues {
			reissueKey(t, b, i, time.Minute)
		}
		sleepAndSettle(time.Hour)
		require.NoError(t, db.Close())

		_, b = openCache(t, disk, cfg, kv.SyncNever(), kv.SegmentSize(segmentSize))
		sizeNow := func() int64 {
			synctest.Wait()
			status, err := b.Status(t.Context())
			require.NoError(t, err)
			return status.DiskSize
		}
		before := sizeNow()
		for i := range writes {
			revise(t, b, fmt.Sprint("new.", i), "value")
		}
		require.Less(t, sizeNow()-before, int64(writes*segmentSize/8))
	})
}
