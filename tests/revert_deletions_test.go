package tests_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Without DeleteMarkerTTL, only the export itself can say that a marker has expired.
func TestExportKeepsADeletionWhoseMarkerHadItsOwnTTL(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := apitest.NewBucket(t, db, kv.Config{History: 5})
		first := revise(t, b, "token", "revoked")
		deleted, err := b.Delete(ctx, "token", kv.KeyTTL(time.Minute))
		require.NoError(t, err)
		revise(t, b, "token", "new")
		require.NotContains(t, export(t, b), "expired_markers")

		sleepAndSettle(time.Hour)
		for _, name := range []string{"imported", "again"} {
			require.ErrorIs(t, errOf(b.GetAt(ctx, "token", deleted)), kv.ErrHistoryTrimmed)
			require.NoError(t, errOf(b.GetAt(ctx, "token", first)))
			b, err = db.ImportAs(ctx, name, strings.NewReader(export(t, b)))
			require.NoError(t, err)
		}
		require.ErrorIs(t, errOf(b.RevertAll(ctx, "token", deleted)), kv.ErrHistoryTrimmed)
	})
}

// An open listing retains the expired value that precedes the marker.
func TestDeletionHoldsBesideAnOpenListing(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := apitest.NewBucket(t, db, kv.Config{History: 5, DeleteMarkerTTL: time.Minute})
		revise(t, b, "token", "revoked")
		revise(t, b, "token", "temporary", kv.KeyTTL(time.Second))
		deleted, err := b.Delete(ctx, "token")
		require.NoError(t, err)
		revise(t, b, "token", "new")
		for range b.Entries(ctx, ">") {
			sleepAndSettle(time.Hour)
		}
		require.ErrorIs(t, errOf(b.GetAt(ctx, "token", deleted)), kv.ErrHistoryTrimmed)
	})
}

func TestUndoInACacheAfterARestart(t *testing.T) {
	for key, want := range map[string]error{"d": nil, "a": kv.ErrHistoryTrimmed} { // a evicts its own value
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			cfg := cacheOf(3)
			cfg.History = 5
			db, b := openCache(t, disk, cfg)
			fillCache(t, b, "a", "b", "c")
			revision := fillCache(t, b, key)
			crashed := disk.Everything()
			require.NoError(t, db.Close())

			require.ErrorIs(t, errOf(bucketB(t, openOn(t, disk)).Undo(t.Context(), key, revision)), want)
			require.ErrorIs(t, errOf(bucketB(t, openOn(t, crashed)).Undo(t.Context(), key, revision)), kv.ErrHistoryTrimmed)
		})
	}
}

func TestTrimmedErrorsSayHowFarAKeyCanGoBack(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{History: 2})
		apitest.Put(t, b, "level", "other", "level", "level")
		_, err := b.RevertAll(t.Context(), ">", 2)
		require.ErrorContains(t, err, `cannot go back to its revision 2: it has not kept the state of "level" (can go back to revision 3, written 2000-01-01T`)
		_, err = b.GetAt(t.Context(), "level", 2)
		require.ErrorContains(t, err, "the key can go back to revision 3, written 2000-01-01T")
	})
}

func TestListingOfThePastAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, b := openCache(t, disk, kv.Config{Bucket: "B", History: 2})
		apitest.Put(t, b, "job.1", "hot", "hot", "hot")
		then := revise(t, b, "job.1", "second", kv.KeyTTL(time.Hour))
		revise(t, b, "job.1", "third", kv.KeyTTL(time.Hour)) // a loss, but no expiry
		require.NoError(t, db.Close())

		var values []string
		for e, err := range bucketB(t, openOn(t, disk)).EntriesAt(t.Context(), "job.*", then) {
			require.NoError(t, err)
			values = append(values, string(e.Value))
		}
		require.Equal(t, []string{"second"}, values)
	})
}
