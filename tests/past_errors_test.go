package tests_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/apitest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestTrimmedErrorsDoNotOfferThePresentRevision(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{})
		apitest.Put(t, b, "price", "price")
		for _, err := range []error{
			errOf(b.RevertAll(t.Context(), ">", 1)), errOf(b.GetAt(t.Context(), "price", 1)), errOf(b.Undo(t.Context(), "price", 2)),
		} {
			require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
			require.NotContains(t, err.Error(), "can go back")
		}
	})
}

func TestTrimmedErrorsShowAnExactTime(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{History: 2})
		apitest.Put(t, b, "price", "price", "price")
		require.ErrorContains(t, errOf(b.GetAt(t.Context(), "price", 1)), "revision 2, written 2000-01-01T00:00:00.000000000Z")
	})
}

func TestGetAtDoesNotDenyAnExpiredValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, b := openCache(t, disk, kv.Config{Bucket: "B", History: 5})
		apitest.Put(t, b, "renewed")
		deleted, err := b.Delete(t.Context(), "renewed")
		require.NoError(t, err)
		renewed := revise(t, b, "renewed", "expires", kv.KeyTTL(time.Minute))
		revise(t, b, "renewed", "stays")
		token := revise(t, b, "token", "expires", kv.KeyTTL(time.Minute))
		newest := revise(t, b, "other", "stays")
		require.NoError(t, db.Close())
		time.Sleep(time.Hour)

		reader, err := kv.OpenReadOnly("db", kv.FileSystem(disk.Everything()))
		require.NoError(t, err)
		defer reader.Close()
		for _, b := range []*kv.Bucket{bucketB(t, reader), bucketB(t, openOn(t, disk))} {
			require.ErrorContains(t, errOf(b.GetAt(t.Context(), "renewed", deleted)), "it had no value")
			for revision, key := range map[uint64]string{renewed: "renewed", token: "token", newest: "token"} {
				require.Regexp(t, "has expired|is unknown", errOf(b.GetAt(t.Context(), key, revision)).Error())
			}
		}
	})
}
