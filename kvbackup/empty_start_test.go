package kvbackup_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

var quiet = kvbackup.Options{Keep: time.Hour, Every: time.Hour, OnError: func(error) {}}

// startAndClose returns the error of Start.
func startAndClose(t *testing.T, db *kv.DB, repo string) error {
	backup, err := kvbackup.Start(db, repo, quiet)
	if err == nil {
		require.NoError(t, backup.Close())
	}
	return err
}

// savedShop returns a repository of a shop with one price.
func savedShop(t *testing.T, opts ...kv.PutOption) string {
	db, shop := openShop(t)
	_, err := shop.PutString(t.Context(), "tea", "3", opts...)
	require.NoError(t, err)
	repo := t.TempDir()
	require.NoError(t, startAndClose(t, db, repo))
	return repo
}

func TestStartRejectsAnEmptyDatabaseBesideKeys(t *testing.T) {
	repo := savedShop(t)
	withBucket, _ := openShop(t)
	bare, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	defer bare.Close()
	for _, db := range []*kv.DB{withBucket, bare, withBucket} { // a failed start changes nothing
		err := startAndClose(t, db, repo)
		assert.ErrorIs(t, err, kvbackup.ErrReplaced)
		assert.ErrorContains(t, err, "run: kv restore ")
	}
	assert.Equal(t, "3", priceAt(t, repo, time.Time{}))

	points, err := filepath.Glob(filepath.Join(repo, "*", "*.point"))
	require.NoError(t, err)
	require.NoError(t, os.Truncate(points[0], 10))
	err = startAndClose(t, bare, repo)
	assert.ErrorIs(t, err, kvbackup.ErrReplaced)
	assert.ErrorIs(t, err, kv.ErrCorrupt)
}

func TestStartAcceptsADatabaseThatHasLostNothing(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T) (*kv.DB, string){
		"restored": func(t *testing.T) (*kv.DB, string) {
			repo, dir := savedShop(t), t.TempDir()
			_, err := kvbackup.Restore(t.Context(), repo, time.Time{}, dir)
			require.NoError(t, err)
			return openWith(t, kv.Open, dir), repo
		},
		"refilled": func(t *testing.T) (*kv.DB, string) {
			db, shop := openShop(t)
			setPrice(t, shop, "3")
			return db, savedShop(t)
		},
		"all keys have expired": func(t *testing.T) (*kv.DB, string) {
			repo := savedShop(t, kv.KeyTTL(time.Second))
			time.Sleep(time.Minute)
			db, _ := openShop(t)
			return db, repo
		},
		"its written bucket was deleted": func(t *testing.T) (*kv.DB, string) {
			db, shop := openShop(t)
			setPrice(t, shop, "3")
			_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "unused"})
			require.NoError(t, err)
			repo := t.TempDir()
			require.NoError(t, startAndClose(t, db, repo))
			require.NoError(t, db.DeleteBucket(t.Context(), "shop"))
			return db, repo
		},
		"its bucket was replaced on purpose": func(t *testing.T) (*kv.DB, string) {
			db, shop := openShop(t)
			setPrice(t, shop, "3")
			repo := t.TempDir()
			require.NoError(t, startAndClose(t, db, repo))
			time.Sleep(time.Second)
			setPrice(t, createBucket(t, db, "shop_v2"), "3")
			require.NoError(t, db.DeleteBucket(t.Context(), "shop"))
			return db, repo
		},
		"of another process": func(t *testing.T) (*kv.DB, string) {
			dir := t.TempDir()
			openWith(t, kv.Open, dir)
			return openWith(t, kv.OpenReadOnly, dir, kv.Live()), savedShop(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, repo := prepare(t)
				assert.NoError(t, startAndClose(t, db, repo))
			})
		})
	}
}

func openWith(t *testing.T, open func(string, ...kv.OpenOption) (*kv.DB, error), dir string, opts ...kv.OpenOption) *kv.DB {
	db, err := open(dir, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

func TestStartRejectsANewDatabaseWithOnlyDefaults(t *testing.T) {
	repo := savedShop(t)
	db := openWith(t, kv.Open, t.TempDir())
	_, err := createBucket(t, db, "settings").PutString(t.Context(), "currency", "EUR")
	require.NoError(t, err)
	err = startAndClose(t, db, repo)
	assert.ErrorIs(t, err, kvbackup.ErrReplaced)
	assert.ErrorContains(t, err, "run: kv refill ")
}
