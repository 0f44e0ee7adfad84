package database

import (
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine/follow"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// hiddenReplica returns a hidden replica of the bucket a, whose key k has a value.
func hiddenReplica(t *testing.T, db *DB, value string) *Bucket {
	t.Helper()
	b, err := db.CreateHidden(t.Context(), "replicate", config("a"), new([]byte("origin")))
	require.NoError(t, err)
	record := store.Record{Revision: 1, Created: 1, Operation: store.Put, Key: "k", Value: []byte(value)}
	require.NoError(t, b.replica.Apply(&follow.Part{Records: []store.Replayed{{Record: record}}}))
	return b
}

func TestHiddenBucketOnlyReservesItsName(t *testing.T) {
	db := New(testAPI)
	b := hiddenReplica(t, db, "v")
	require.True(t, b.IsHidden())
	require.Empty(t, names(t, db))
	_, err := db.Bucket(t.Context(), "a")
	require.ErrorIs(t, err, ErrBucketNotFound)
	_, _, err = db.Create(t.Context(), config("a"))
	require.ErrorIs(t, err, ErrBucketExists)

	require.NoError(t, b.Abandon())
	require.Empty(t, storedNames(t, db))
	create(t, db, config("a"))
}

func TestOpenDeletesHiddenBuckets(t *testing.T) {
	disk := crashfs.New()
	b := hiddenReplica(t, openIn(t, disk), "v")
	require.NoError(t, b.ConfigureHidden(Config{Bucket: "a", History: 2}))
	crashed := backendIn(t, disk.Everything())
	left, err := crashed.Buckets()
	require.NoError(t, err)
	require.Len(t, left, 1)

	db, err := Open(testAPI, crashed)
	require.NoError(t, err)
	defer db.Close()
	require.Empty(t, storedNames(t, db))
}

func TestReplicaDoesNotReplaceAnOrdinaryBucket(t *testing.T) {
	db := New(testAPI)
	create(t, db, config("a"))
	_, err := db.CreateHidden(t.Context(), "replicate", config("a"), new([]byte("origin")))
	require.ErrorIs(t, err, ErrBucketExists)
}

func TestPublishReplacesAReplicaAtomically(t *testing.T) {
	disk := crashfs.New()
	db := openIn(t, disk)
	old := hiddenReplica(t, db, "old")
	require.NoError(t, old.Publish())
	replacement := hiddenReplica(t, db, "new")

	var mu sync.Mutex
	var images []*crashfs.FS
	disk.Before(func(crashfs.Call) {
		mu.Lock()
		defer mu.Unlock()
		images = append(images, disk.Strict())
	})
	require.NoError(t, replacement.Publish())
	require.ErrorIs(t, old.engine.Err(), ErrBucketDeleted)
	require.NoError(t, db.Close())

	var values []string
	for _, image := range images {
		db := openIn(t, image)
		require.Len(t, storedNames(t, db), 1)
		values = append(values, get(t, load(t, db, "a"), "k"))
	}
	require.Equal(t, []string{"old", "new"}, slices.Compact(values))
}

func TestPromotedReplicaAcceptsWrites(t *testing.T) {
	disk := crashfs.New()
	db := openIn(t, disk)
	b := hiddenReplica(t, db, "v")
	require.NoError(t, b.Publish())
	require.True(t, db.HasReplica("a"))
	require.ErrorIs(t, tryPut(t, b, "k", "early", 0), ErrReplica)
	_, err := db.Update(t.Context(), "update", config("a"), nil, false)
	require.ErrorIs(t, err, ErrReplica)

	require.NoError(t, b.Promote(t.Context()))
	put(t, b, "k", "own")
	require.False(t, openIn(t, disk.Strict()).HasReplica("a"))
}
