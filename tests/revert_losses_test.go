package tests_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestRollbackBesideManyFinishedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		b := apitest.NewBucket(t, openOn(t, disk), kv.Config{History: 3})
		var good uint64
		for i := range 150 {
			job := fmt.Sprintf("job-%d.state", i)
			revise(t, b, job, "running")
			if i == 70 {
				revise(t, b, "job-xx.state", "good")
				good = revise(t, b, "config.mode", "good")
			}
			revise(t, b, job, "done", kv.KeyTTL(time.Second))
			sleepAndSettle(time.Second)
		}
		apitest.Put(t, b, "config.mode", "config.new", "job-xx.state")
		for _, b := range []*kv.Bucket{b, bucketB(t, openOn(t, disk.Everything()))} {
			require.ErrorIs(t, errOf(b.RevertAll(ctx, ">", good)), kv.ErrHistoryTrimmed)
			require.ErrorIs(t, errOf(b.ChangesSince(ctx, ">", good, kv.Prefix("job"))), kv.ErrHistoryTrimmed)
			require.NoError(t, errOf(b.ChangesSince(ctx, ">", good, kv.Prefix("conf"))))
			require.NoError(t, errOf(b.RevertAll(ctx, "job-xx.state", good)))
			changes, err := b.RevertAll(ctx, "config.>", good)
			require.NoError(t, err)
			require.Len(t, changes, 2)
		}
	})
}

func TestRollbackAfterALowerLimit(t *testing.T) {
	ctx, disk := t.Context(), crashfs.New()
	db, b := openCache(t, disk, cacheOf(3))
	then := fillCache(t, b, "a", "b", "c")
	require.NoError(t, errOf(db.UpdateBucket(ctx, cacheOf(2))))
	require.NoError(t, errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "B", History: 5, MaxBytes: -1})))
	for _, b := range []*kv.Bucket{b, bucketB(t, openOn(t, disk.Everything()))} {
		later := fillCache(t, b, "a")
		fillCache(t, b, "d")
		require.ErrorIs(t, errOf(b.RevertAll(ctx, "a", then)), kv.ErrHistoryTrimmed)
		require.NoError(t, errOf(b.RevertAll(ctx, ">", later)))
	}
}

func TestRollbackAfterEvictionOfOldHistory(t *testing.T) {
	cfg := cacheOf(4)
	cfg.History = 10
	b := apitest.NewBucket(t, kv.New(), cfg)
	then := fillCache(t, b, "a", "a", "a", "a", "a")
	fillCache(t, b, "b")
	changes, err := b.RevertAll(t.Context(), ">", then)
	require.NoError(t, err)
	require.Len(t, changes, 1)
}

// setTrimmed replaces the private part of the catalog of a closed database.
func setTrimmed(t *testing.T, disk *crashfs.FS, trimmed string) {
	backend, err := filestore.Open("db", filestore.Options{FS: disk})
	require.NoError(t, err)
	buckets, err := backend.Buckets()
	require.NoError(t, err)
	var fields map[string]json.RawMessage
	require.NoError(t, json.Unmarshal(buckets[0].Config, &fields))
	fields["trimmed"] = json.RawMessage(trimmed)
	config, err := json.Marshal(fields)
	require.NoError(t, err)
	require.NoError(t, backend.Configure("B", config))
	require.NoError(t, backend.Close())
}

func TestRollbackAfterAnUpgrade(t *testing.T) {
	ttl := kv.KeyTTL(time.Minute)
	renew := func(t *testing.T, b *kv.Bucket) {
		for range 3 {
			revise(t, b, "a", "", ttl)
		}
	}
	purge := func(t *testing.T, b *kv.Bucket) { require.NoError(t, errOf(b.Purge(t.Context(), "a", ttl))) }
	evict := func(t *testing.T, b *kv.Bucket) { fillCache(t, b, "b", "c", "d", "a") }
	for name, c := range map[string]struct {
		first   kv.PutOption
		then    func(*testing.T, *kv.Bucket)
		trimmed string
		want    error
	}{
		"heartbeat, closed":  {ttl, renew, `{"overwrites":{"up_to":4}}`, nil},
		"overwrite, crashed": {nil, renew, `{}`, kv.ErrHistoryTrimmed},
		"overwrite, closed":  {nil, renew, `{"overwrites":{"up_to":4,"permanent":[{"key":"be43"}]}}`, kv.ErrHistoryTrimmed},
		"purge, crashed":     {nil, purge, `{}`, kv.ErrHistoryTrimmed},
		"eviction":           {nil, evict, `{"overwrites":{"up_to":5}}`, kv.ErrHistoryTrimmed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				db, b := openCache(t, disk, kv.Config{Bucket: "B", History: 2, MaxBytes: 30, Evict: name == "eviction"})
				then := revise(t, b, "a", "first", c.first)
				c.then(t, b)
				require.NoError(t, db.Close())
				setTrimmed(t, disk, c.trimmed)
				time.Sleep(time.Hour)

				live, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
				require.NoError(t, err)
				require.ErrorIs(t, errOf(bucketB(t, live).ChangesSince(t.Context(), "a", then)), c.want)
				require.NoError(t, live.Close())
				for range 2 {
					require.ErrorIs(t, errOf(bucketB(t, openOn(t, disk)).RevertAll(t.Context(), "a", then)), c.want)
					disk = disk.Everything()
				}
			})
		})
	}
}

func TestRollbackAfterImportOfAHeartbeat(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{History: 3})
		then := revise(t, b, "mode", "good") + 1
		for range 9 {
			revise(t, b, "alive", "", kv.KeyTTL(time.Minute))
		}
		revise(t, b, "mode", "bad")
		imported, err := db.ImportAs(t.Context(), "imported", strings.NewReader(export(t, b)))
		require.NoError(t, err)
		sleepAndSettle(time.Hour)

		// An export does not say whether its missing revisions were heartbeats or permanent values.
		changes, err := imported.ChangesSince(t.Context(), ">", then)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
		require.Len(t, changes, 1)
		changes, err = imported.RevertAll(t.Context(), "mode", then)
		require.NoError(t, err)
		require.Len(t, changes, 1)
	})
}
