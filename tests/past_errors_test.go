package tests_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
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

// No value can have followed a marker that is still the newest revision of its key.
func TestGetAtDeniesAValueAfterTheNewestMarker(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{History: 5})
	apitest.Put(t, b, "deleted")
	require.NoError(t, errOf(b.Delete(t.Context(), "deleted")))
	later := revise(t, b, "other", "")
	require.ErrorContains(t, errOf(b.GetAt(t.Context(), "deleted", later)), "it had no value at revision 3")
}

// Expired revisions are hidden at once, but trimmed only after the commit in progress. Until then
// no revision is missing, which does not prove that a key had no value.
func TestGetAtDoesNotDenyAValueWhoseTrimmingIsDelayed(t *testing.T) {
	const ttl = time.Minute
	for name, c := range map[string]struct {
		bucketTTL time.Duration
		second    kv.Op
		want      string
	}{
		"the value has expired":       {ttl, kv.PutOp("other", nil), "or it has expired"},
		"the newer value has expired": {0, kv.PutOp("k", nil, kv.KeyTTL(ttl)), "is unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				db, err := kv.Open("db", kv.FileSystem(disk))
				require.NoError(t, err)
				defer db.Close()
				b := apitest.NewBucket(t, db, kv.Config{History: 5, TTL: c.bucketTTL})
				first := revise(t, b, "k", "first")
				require.NoError(t, errOf(b.Write(t.Context(), c.second)))

				recovered := make(chan struct{})
				defer close(recovered)
				disk.Before(func(call crashfs.Call) {
					if call.Kind == crashfs.Sync {
						<-recovered
					}
				})
				b.Submit(t.Context(), kv.PutOp("stalled", nil), nil)
				sleepAndSettle(2 * ttl)
				require.ErrorContains(t, errOf(b.GetAt(t.Context(), "k", first)), c.want)
			})
		})
	}
}
