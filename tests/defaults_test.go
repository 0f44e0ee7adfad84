package tests_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/kvbackup"
)

// With a durable store, an Edit replaces the pending write of the previous one.
func TestConcurrentEditsKeepTheDeadline(t *testing.T) {
	everyDB(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{})
		require.NoError(t, errOf(b.Put(t.Context(), "k", nil, kv.KeyTTL(time.Hour))))
		want := newestOf(t, b, "k").Expires
		time.Sleep(time.Minute)
		var edits sync.WaitGroup
		for range 50 {
			edits.Go(func() {
				assert.NoError(t, errOf(b.Edit(t.Context(), "k", func(old kv.Entry) ([]byte, error) {
					assert.Equal(t, want, old.Expires)
					return append(old.Value, 'x'), nil
				})))
			})
		}
		edits.Wait()
		require.Equal(t, want, newestOf(t, b, "k").Expires)
	})
}

func TestDurationNeedsItsUnit(t *testing.T) {
	const day = 24 * 60 * 60
	for d, isValid := range map[time.Duration]bool{
		30: false, day: false, 30 * day: false, 365 * day: false,
		time.Millisecond: true, 99 * time.Millisecond: true, time.Second / 3: true, kv.Forever: true,
	} {
		ctx := t.Context()
		db, err := kv.Open(t.TempDir(), kv.SyncNever())
		require.NoError(t, err)
		cfg := kv.Config{Bucket: "b", TTL: d}
		for _, err := range []error{
			errOf(db.CreateBucket(ctx, cfg)), errOf(db.EnsureBucket(ctx, cfg)),
			errOf(db.UpdateBucket(ctx, cfg)), errOf(db.CreateOrUpdateBucket(ctx, cfg)),
		} {
			if isValid {
				require.NoError(t, err, d)
			} else {
				require.ErrorIs(t, err, kv.ErrInvalidConfig, d)
			}
		}
		backup, err := kvbackup.Start(db, t.TempDir(), kvbackup.Options{Keep: d})
		if isValid {
			require.NoError(t, err, d)
			require.NoError(t, backup.Close())
		} else {
			require.ErrorIs(t, err, kv.ErrInvalidOption, d)
		}
		require.NoError(t, db.Close())
	}
}

// With such a TTL, a deleted key would lose its history at once, and a watcher could miss an expiry.
func TestMarkerTTLNeedsItsUnit(t *testing.T) {
	ctx, db := t.Context(), kv.New()
	for field, cfg := range map[string]kv.Config{
		"LimitMarkerTTL":  {Bucket: "b", LimitMarkerTTL: 60},
		"DeleteMarkerTTL": {Bucket: "b", DeleteMarkerTTL: 86400},
	} {
		_, err := db.CreateOrUpdateBucket(ctx, cfg)
		require.ErrorIs(t, err, kv.ErrInvalidConfig)
		var details *kv.BucketError
		require.ErrorAs(t, err, &details)
		require.Equal(t, field, details.Field)
	}
	require.ErrorIs(t, errOf(db.Bucket(ctx, "b")), kv.ErrBucketNotFound)
	short := kv.Config{Bucket: "b", LimitMarkerTTL: time.Millisecond, DeleteMarkerTTL: time.Nanosecond}
	require.NoError(t, errOf(db.CreateBucket(ctx, short)))
}

func TestStoredTTLWithoutAUnitOpens(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	const export = `{"format":"revkv-export","version":1,"config":{"bucket":"b","ttl":86400},"newest":0}` + "\n" + `{"records":0}`
	require.NoError(t, errOf(db.Import(ctx, strings.NewReader(export))))
	require.NoError(t, db.Close())

	db, err = kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	b, err := db.Bucket(ctx, "b")
	require.NoError(t, err)
	require.EqualValues(t, 86400, b.Config().TTL)
	require.NoError(t, errOf(kv.New().NewReplica(ctx, b.Config(), nil)))
	require.NoError(t, errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "b", TTL: 24 * time.Hour})))
}

func TestRevertAllRejectsATimeBeforeTheBucket(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	apitest.Put(t, b, "k")
	revision, err := b.RevisionAt(t.Context(), time.Now().Add(-time.Hour))
	require.NoError(t, err)
	require.ErrorIs(t, errOf(b.RevertAll(t.Context(), ">", revision)), kv.ErrInvalidOption)
	require.NoError(t, errOf(b.Get(t.Context(), "k")))
}

func TestMustExistCreatesNothing(t *testing.T) {
	mountPoint := t.TempDir()
	require.ErrorIs(t, errOf(kv.Open(filepath.Join(mountPoint, "data"), kv.MustExist())), fs.ErrNotExist)
	require.ErrorIs(t, errOf(kv.Open(mountPoint, kv.MustExist())), kv.ErrNoDatabase)
	files, err := os.ReadDir(mountPoint)
	require.NoError(t, err)
	require.Empty(t, files)

	db, err := kv.Open(mountPoint)
	require.NoError(t, err)
	require.ErrorIs(t, errOf(kv.Open(mountPoint, kv.MustExist())), kv.ErrLocked)
	require.NoError(t, db.Close())

	db, err = kv.Open(mountPoint, kv.MustExist())
	require.NoError(t, err)
	apitest.Put(t, apitest.NewBucket(t, db, kv.Config{}), "k")
	require.NoError(t, db.Close())
}
