package kvbackup_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/dirlock"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/store"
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
		"copied by the program": func(t *testing.T) (*kv.DB, string) {
			repo := savedShop(t)
			time.Sleep(time.Second)
			db, shop := openShop(t)
			setPrice(t, shop, "3")
			return db, repo
		},
		"restored from the archive of a later database": func(t *testing.T) (*kv.DB, string) {
			repo, dir := savedShop(t), t.TempDir()
			var archive bytes.Buffer
			require.NoError(t, laterShop(t).Backup(t.Context(), &archive))
			require.NoError(t, kv.Restore(t.Context(), &archive, dir))
			return openWith(t, kv.Open, dir), repo
		},
		"imported": func(t *testing.T) (*kv.DB, string) {
			repo := savedShop(t)
			shop, err := laterShop(t).Bucket(t.Context(), "shop")
			require.NoError(t, err)
			var export bytes.Buffer
			require.NoError(t, shop.Export(t.Context(), &export))
			db := openWith(t, kv.Open, t.TempDir())
			_, err = db.Import(t.Context(), &export)
			require.NoError(t, err)
			return db, repo
		},
		"refilled by an operator": func(t *testing.T) (*kv.DB, string) {
			repo, dir := savedShop(t), t.TempDir()
			time.Sleep(time.Second)
			db := openWith(t, kv.Open, dir)
			setPrice(t, createBucket(t, db, "shop"), "0")
			require.NoError(t, os.WriteFile(filepath.Join(dir, dirlock.RefilledNote), nil, 0o644))
			return db, repo
		},
		"the repository has no keys": func(t *testing.T) (*kv.DB, string) {
			db, _ := openShop(t)
			repo := t.TempDir()
			require.NoError(t, startAndClose(t, db, repo))
			return openWith(t, kv.Open, t.TempDir()), repo
		},
		"older than the last point": func(t *testing.T) (*kv.DB, string) {
			return laterShop(t), savedShop(t)
		},
		"it replicates the only bucket with keys": func(t *testing.T) (*kv.DB, string) {
			repo := savedShop(t)
			time.Sleep(time.Second)
			db := openWith(t, kv.Open, t.TempDir())
			addReplica(t, db, "shop")
			return db, repo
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

// laterShop returns a database that begins a second from now, with another price than savedShop.
func laterShop(t *testing.T) *kv.DB {
	time.Sleep(time.Second)
	db, shop := openShop(t)
	setPrice(t, shop, "0")
	return db
}

func addReplica(t *testing.T, db *kv.DB, name string) {
	replica, err := db.NewReplica(t.Context(), kv.Config{Bucket: name}, []byte("origin"))
	require.NoError(t, err)
	record := store.Replayed{Revision: 1, Operation: store.Put, Key: "k", Created: time.Now().UnixNano()}
	require.NoError(t, replica.Apply(&kv.ReplicaPart{Records: []store.Replayed{record}}))
	require.NoError(t, replica.Publish())
}

func TestStartRejectsANewDatabaseWithOnlyDefaults(t *testing.T) {
	for name, extend := range map[string]func(*testing.T, *kv.DB){
		"the same key":     func(*testing.T, *kv.DB) {},
		"beside a replica": func(t *testing.T, db *kv.DB) { addReplica(t, db, "rates") },
		"beside an empty import": func(t *testing.T, db *kv.DB) {
			var export bytes.Buffer
			require.NoError(t, createBucket(t, kv.New(), "rates").Export(t.Context(), &export))
			_, err := db.Import(t.Context(), &export)
			require.NoError(t, err)
		},
		"more keys than the point": func(t *testing.T, db *kv.DB) {
			shop, err := db.Bucket(t.Context(), "shop")
			require.NoError(t, err)
			for i := range 10 {
				_, err := shop.PutString(t.Context(), fmt.Sprint("setting.", i), "default")
				require.NoError(t, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				repo := savedShop(t)
				db := laterShop(t)
				extend(t, db)
				err := startAndClose(t, db, repo)
				assert.ErrorIs(t, err, kvbackup.ErrReplaced)
				assert.ErrorContains(t, err, "a new directory")
			})
		})
	}
}

func TestStartRejectsTheDatabaseUnderAMountPointAfterLaterPoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mounted, shop := openShop(t)
		setPrice(t, shop, "3")
		repo := t.TempDir()
		require.NoError(t, startAndClose(t, mounted, repo))
		unmounted := laterShop(t)
		for range 2 {
			require.ErrorIs(t, startAndClose(t, unmounted, repo), kvbackup.ErrReplaced)
			time.Sleep(time.Second)
			require.NoError(t, startAndClose(t, mounted, repo))
		}
	})
}

func TestRestoreReplacesOnlyADatabaseWithoutRevisions(t *testing.T) {
	key := sha256.Sum256(nil)
	for name, opts := range map[string][]kv.OpenOption{"plain": nil, "encrypted": {kv.Encrypt(key[:])}} {
		t.Run(name, func(t *testing.T) {
			dir, repo := t.TempDir(), t.TempDir()
			serve := func(work func(*kv.Bucket)) error {
				db, err := kv.Open(dir, opts...)
				require.NoError(t, err)
				defer db.Close()
				work(createBucket(t, db, "shop"))
				return startAndClose(t, db, repo)
			}
			require.NoError(t, serve(func(shop *kv.Bucket) { setPrice(t, shop, "3") }))
			require.NoError(t, os.RemoveAll(dir))
			require.ErrorIs(t, serve(func(*kv.Bucket) {}), kvbackup.ErrReplaced)
			_, err := kvbackup.Restore(t.Context(), repo, time.Time{}, dir, opts...)
			require.NoError(t, err)
			require.NoError(t, serve(func(shop *kv.Bucket) {
				_, err := shop.Get(t.Context(), "tea")
				assert.NoError(t, err)
			}))
			_, err = kvbackup.Restore(t.Context(), repo, time.Time{}, dir, opts...)
			assert.ErrorIs(t, err, fs.ErrExist)
		})
	}
}
