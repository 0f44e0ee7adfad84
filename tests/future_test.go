package tests_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// exportFromTheFuture returns an export whose only key, k, was created in 26 years.
func exportFromTheFuture(bucketTTL, keyTTL time.Duration) string {
	created := time.Now().AddDate(26, 0, 0).UTC()
	deadline := ""
	if keyTTL > 0 {
		deadline = fmt.Sprintf(`"deadline":%q,`, created.Add(keyTTL).Format(time.RFC3339))
	}
	return fmt.Sprintf(`{"format":"revkv-export","version":1,"config":{"bucket":"b","ttl":%d},"newest":1}
{"revision":1,"key":"k","operation":"PUT","created":%q,%s"value":""}
{"records":1}`, bucketTTL, created.Format(time.RFC3339), deadline)
}

// requireExpiresIn requires that key has a value for exactly d.
func requireExpiresIn(t *testing.T, b *kv.Bucket, key string, d time.Duration) {
	t.Helper()
	e, err := b.Get(t.Context(), key)
	require.NoError(t, err)
	require.Equal(t, d, time.Until(e.Expires))
	time.Sleep(d)
	require.ErrorIs(t, errOf(b.Get(t.Context(), key)), kv.ErrKeyNotFound)
}

func TestImportFromTheFutureExpires(t *testing.T) {
	for name, ttl := range map[string]struct{ bucket, key, updated time.Duration }{
		"TTL":       {bucket: time.Hour},
		"KeyTTL":    {key: time.Hour},
		"later TTL": {updated: time.Hour},
	} {
		importInto := func(t *testing.T, db *kv.DB) *kv.Bucket {
			b, err := db.ImportAs(t.Context(), "c", strings.NewReader(exportFromTheFuture(ttl.bucket, ttl.key)))
			require.NoError(t, err)
			if ttl.updated > 0 {
				require.NoError(t, errOf(db.UpdateBucket(t.Context(), kv.Config{Bucket: "c", TTL: ttl.updated})))
			}
			return b
		}
		t.Run(name, func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
				b := importInto(t, db)
				apitest.Put(t, b, "new")
				var export bytes.Buffer
				require.NoError(t, b.Export(t.Context(), &export))
				require.NoError(t, errOf(kv.New().Import(t.Context(), &export)))
				requireExpiresIn(t, b, "k", time.Hour)
			})
			synctest.Test(t, func(t *testing.T) { // a restart neither renews nor shortens a TTL
				disk := kv.FileSystem(crashfs.New())
				db, err := kv.Open("db", disk)
				require.NoError(t, err)
				revise(t, importInto(t, db), "new", "", kv.KeyTTL(30*time.Minute))
				require.NoError(t, db.Close())
				time.Sleep(10 * time.Minute)

				db, err = kv.Open("db", disk)
				require.NoError(t, err)
				defer db.Close()
				b, err := db.Bucket(t.Context(), "c")
				require.NoError(t, err)
				requireExpiresIn(t, b, "new", 20*time.Minute)
				requireExpiresIn(t, b, "k", 30*time.Minute)
			})
		})
	}
}

func TestPromotedRevisionsFromTheFutureExpire(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		r, err := db.NewReplica(t.Context(), kv.Config{Bucket: "b", TTL: time.Hour}, nil)
		require.NoError(t, err)
		record := store.Record{Revision: 1, Operation: store.Put, Key: "k", Created: time.Now().AddDate(26, 0, 0).UnixNano()}
		require.NoError(t, r.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: record}}}))
		require.NoError(t, r.Publish())
		require.NoError(t, r.Close())
		b, err := db.Promote(t.Context(), "b")
		require.NoError(t, err)
		requireExpiresIn(t, b, "k", time.Hour)
	})
}

// A backup has the original times, and omits their correction.
func TestRestoredRevisionsFromTheFutureExpire(t *testing.T) {
	for _, ttl := range []struct{ bucket, key time.Duration }{{bucket: time.Hour}, {key: time.Hour}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, db := t.Context(), openOn(t, crashfs.New())
			require.NoError(t, errOf(db.ImportAs(ctx, "B", strings.NewReader(exportFromTheFuture(ttl.bucket, ttl.key)))))
			var backup bytes.Buffer
			require.NoError(t, db.Backup(ctx, &backup))
			dir := t.TempDir()
			require.NoError(t, kv.Restore(ctx, &backup, dir))
			time.Sleep(24 * time.Hour)

			db, err := kv.Open(dir)
			require.NoError(t, err)
			time.Sleep(10 * time.Minute) // the bucket is not used
			require.NoError(t, db.Close())
			db, err = kv.Open(dir)
			require.NoError(t, err)
			defer db.Close()
			requireExpiresIn(t, bucketB(t, db), "k", 50*time.Minute)
		})
	}
}
