package tests_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store/filestore/vfs"
)

// withDroppedPurges returns a closed directory whose bucket has dropped the markers of 100 purges.
func withDroppedPurges(t *testing.T) (dir string) {
	ctx, dir := t.Context(), t.TempDir()
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(t, err)
	b := apitest.NewBucket(t, db, kv.Config{Description: "orders"})
	for i := range 100 {
		key := fmt.Sprint("k", i)
		_, err := b.Purge(ctx, key)
		require.NoError(t, err)
		_, err = b.PutString(ctx, key, "again")
		require.NoError(t, err)
	}
	require.NoError(t, b.Compact(ctx))
	require.NoError(t, db.Close())
	return dir
}

func purgesIn(t *testing.T, dir string) format.Purges {
	m, err := bucketdir.ReadManifest(vfs.OS{}, filepath.Join(dir, "1-b"))
	require.NoError(t, err)
	return m.Purges
}

func TestRepairKeepsTheListOfPurges(t *testing.T) {
	dir, repaired := withDroppedPurges(t), t.TempDir()
	_, err := kv.Repair(t.Context(), dir, repaired, nil)
	require.NoError(t, err)
	require.Len(t, purgesIn(t, dir), 100)
	assert.Equal(t, purgesIn(t, dir), purgesIn(t, repaired))
}

func TestCorruptListOfPurgesIsReportedAndRepaired(t *testing.T) {
	ctx, dir, repaired := t.Context(), withDroppedPurges(t), t.TempDir()
	latest := purgesIn(t, dir)[0].Created
	require.NoError(t, os.Truncate(filepath.Join(dir, "1-b", "PURGES"), 100))

	damaged, err := kv.Open(dir)
	if err == nil {
		_, err = damaged.Bucket(ctx, "B")
		require.NoError(t, damaged.Close())
	}
	require.ErrorIs(t, err, kv.ErrCorrupt)

	report, err := kv.Verify(ctx, dir, nil)
	require.NoError(t, err)
	require.Len(t, report.Damage, 1)
	assert.ErrorContains(t, report.Damage[0].Err, "PURGES")
	assert.Empty(t, report.Damage[0].Lost)

	_, err = kv.Repair(ctx, dir, repaired, nil)
	require.NoError(t, err)
	assert.Equal(t, latest, purgesIn(t, repaired).ForgottenUpTo())
	db, err := kv.Open(repaired)
	require.NoError(t, err)
	defer db.Close()
	b, err := db.Bucket(ctx, "B")
	require.NoError(t, err)
	assert.Equal(t, "orders", b.Config().Description)
}
