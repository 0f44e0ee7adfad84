package database

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/keylock"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/store/memstore"
)

func TestBucketHasOneHandle(t *testing.T) {
	db := New(testAPI)
	b := create(t, db, config("a"))
	require.Equal(t, "a", *b.Public().(*string))
	require.Same(t, b.Public(), load(t, db, "a").Public())
}

func TestCreateKeepsAnExistingBucket(t *testing.T) {
	db := New(testAPI)
	first := create(t, db, config("a"))
	second, created, err := db.Create(t.Context(), Config{Bucket: "a", History: 5})
	require.NoError(t, err)
	require.False(t, created)
	require.Same(t, first, second)
	require.EqualValues(t, 1, second.Config().History)
}

func TestOneOfConcurrentCreatesCreates(t *testing.T) {
	db := openIn(t, crashfs.New())
	var creations atomic.Int32
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			_, created, err := db.Create(t.Context(), config("a"))
			assert.NoError(t, err)
			if created {
				creations.Add(1)
			}
		})
	}
	callers.Wait()
	require.EqualValues(t, 1, creations.Load())
}

func TestUpdateCreatesOnlyIfAsked(t *testing.T) {
	db := New(testAPI)
	_, err := db.Update(t.Context(), "update", config("a"), nil, false)
	require.ErrorIs(t, err, ErrBucketNotFound)
	require.Empty(t, names(t, db))

	_, err = db.Update(t.Context(), "update", config("a"), nil, true)
	require.NoError(t, err)
	require.Equal(t, []string{"a"}, names(t, db))
}

func TestCatalogSurvivesAPowerCut(t *testing.T) {
	disk := crashfs.New()
	db := openIn(t, disk)
	created := create(t, db, config("updated")).Created()
	create(t, db, config("deleted"))
	create(t, db, config("kept"))
	updated := Config{Bucket: "updated", History: 7, Description: "new"}
	_, err := db.Update(t.Context(), "update", updated, func(Config) (Config, error) { return updated, nil }, false)
	require.NoError(t, err)
	require.NoError(t, db.Delete(t.Context(), "deleted"))

	db = openIn(t, disk.Strict())
	require.Equal(t, []string{"kept", "updated"}, names(t, db))
	b := load(t, db, "updated")
	require.Equal(t, updated, *b.Config())
	require.Equal(t, created, b.Created())
}

func TestDeletedBucketStaysUnusable(t *testing.T) {
	db := New(testAPI)
	old := create(t, db, config("a"))
	put(t, old, "k", "old")
	require.NoError(t, db.Delete(t.Context(), "a"))
	require.ErrorIs(t, db.Delete(t.Context(), "a"), ErrBucketNotFound)

	b := create(t, db, config("a"))
	require.Empty(t, get(t, b, "k"))
	require.ErrorIs(t, tryPut(t, old, "k", "late", 0), ErrBucketDeleted)
}

func TestEndOfABucketEndsWaitingEdits(t *testing.T) {
	ends := map[string]func(*testing.T, *DB) error{
		"Close":  func(_ *testing.T, db *DB) error { return db.Close() },
		"Delete": func(t *testing.T, db *DB) error { return db.Delete(t.Context(), "a") },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := New(testAPI)
				edits := create(t, db, config("a")).Edits()
				unlock, err := edits.Lock(t.Context(), "k", time.Hour)
				require.NoError(t, err)
				defer unlock()
				waited := make(chan error)
				go func() {
					_, err := edits.Lock(t.Context(), "k", time.Hour)
					waited <- err
				}()
				synctest.Wait()
				require.NoError(t, end(t, db))
				require.ErrorIs(t, <-waited, keylock.ErrClosed)
			})
		})
	}
}

func TestClosedDatabaseRejectsCalls(t *testing.T) {
	db := New(testAPI)
	b := create(t, db, config("a"))
	require.NoError(t, db.Close())
	require.NoError(t, db.Close())

	_, err := db.Bucket(t.Context(), "a")
	require.ErrorIs(t, err, ErrClosed)
	_, _, err = db.Create(t.Context(), config("b"))
	require.ErrorIs(t, err, ErrClosed)
	require.ErrorIs(t, db.Delete(t.Context(), "a"), ErrClosed)
	require.ErrorIs(t, db.Sync(t.Context()), ErrClosed)
	require.ErrorIs(t, db.Ping(t.Context()), ErrClosed)
	require.ErrorIs(t, db.CheckWritable(), ErrClosed)
	require.ErrorIs(t, tryPut(t, b, "k", "v", 0), ErrClosed)
	require.Empty(t, db.Unsorted())
}

func TestOnlyUsedBucketsAreLoaded(t *testing.T) {
	disk := crashfs.New()
	db := openIn(t, disk)
	put(t, create(t, db, config("other")), "k", "v")
	put(t, create(t, db, config("used")), "k", "v")
	require.NoError(t, db.Close())

	db = openIn(t, disk)
	used := load(t, db, "used")
	require.Equal(t, "v", get(t, used, "k"))
	require.False(t, used.IsUnused())
	other, err := db.find("other")
	require.NoError(t, err)
	require.True(t, other.IsUnused())
	require.Zero(t, other.engine.Published())
}

func TestOpenRejectsAnInvalidCatalog(t *testing.T) {
	for entry, want := range map[string]error{
		`{"bucket":"a","history":200}`: ErrInvalidConfig,
		`{"bucket":"a b"}`:             errInvalidName,
	} {
		backend := memstore.New()
		log, err := backend.Create("a", []byte(entry))
		require.NoError(t, err)
		require.NoError(t, log.Close())
		_, err = Open(testAPI, backend)
		require.ErrorIs(t, err, want, entry)
	}
}

func TestFullDiskLeavesTheDatabaseWritable(t *testing.T) {
	disk := crashfs.New()
	db := openIn(t, disk)
	disk.SetCapacity(0)
	_, _, err := db.Create(t.Context(), config("a"))
	require.ErrorIs(t, err, ErrNotWritten)
	require.Empty(t, names(t, db))
	require.NoError(t, db.Ping(t.Context()))

	disk.SetCapacity(-1)
	create(t, db, config("a"))
}

func TestFailedFsyncEndsTheWritesOfAllBuckets(t *testing.T) {
	disk := crashfs.New()
	db := openIn(t, disk)
	failed, other := create(t, db, config("failed")), create(t, db, config("other"))
	put(t, failed, "k", "acknowledged")
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Sync {
			disk.Fail(c.N, syscall.EIO)
		}
	})
	require.ErrorIs(t, tryPut(t, failed, "k", "lost", 0), ErrReadOnly)

	disk.Before(nil)
	require.ErrorIs(t, tryPut(t, other, "k", "v", 0), ErrReadOnly)
	require.ErrorIs(t, db.Delete(t.Context(), "other"), ErrReadOnly)
	require.ErrorIs(t, db.Ping(t.Context()), ErrReadOnly)
	require.False(t, db.IsSnapshot())
	require.Equal(t, "acknowledged", get(t, failed, "k"))
}

func TestSnapshotIsHealthyButReadOnly(t *testing.T) {
	disk := crashfs.New()
	put(t, create(t, openIn(t, disk), config("a")), "k", "v")
	backend, err := filestore.Open(testDir, filestore.Options{FS: disk, ReadOnly: true})
	require.NoError(t, err)
	db, err := OpenReadOnly(testAPI, backend)
	require.NoError(t, err)
	defer db.Close()

	require.True(t, db.IsSnapshot())
	require.NoError(t, db.Ping(t.Context()))
	require.Equal(t, "v", get(t, load(t, db, "a"), "k"))
	_, _, err = db.Create(t.Context(), config("b"))
	require.ErrorIs(t, err, ErrReadOnly)
}
