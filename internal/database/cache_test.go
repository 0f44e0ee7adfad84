package database

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine/follow"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// unusedOrigin stands for a cluster. These tests make no call that needs it.
type unusedOrigin struct{ follow.Origin }

func (unusedOrigin) IsExact(uint64) bool { return true }

func openCacheIn(t *testing.T, fsys vfs.FS) *DB {
	t.Helper()
	db, err := OpenCache(testAPI, backendIn(t, fsys))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// cached returns a published bucket of a cache, whose key k has a value.
func cached(t *testing.T, db *DB, value string) *Bucket {
	t.Helper()
	b := hiddenReplica(t, db, value)
	b.replica.Forward(unusedOrigin{}, "timeline")
	require.NoError(t, b.Publish())
	return b
}

func TestCacheHidesTheBucketsThatItFinds(t *testing.T) {
	disk := crashfs.New()
	db := openCacheIn(t, disk)
	require.False(t, cached(t, db, "v").IsReplica())
	require.NoError(t, db.Close())

	db = openCacheIn(t, disk)
	require.Empty(t, names(t, db))
	stale := db.Stale()
	require.Len(t, stale, 1)
	require.NoError(t, stale[0].Load(t.Context()))
	require.NoError(t, stale[0].Publish())
	require.Empty(t, db.Stale())
	require.Equal(t, "v", get(t, load(t, db, "a"), "k"))
}

func TestReplaceByKeepsTheBucketAndExchangesItsLog(t *testing.T) {
	disk := crashfs.New()
	db := openCacheIn(t, disk)
	b := cached(t, db, "old")
	b.NoteCorruption()
	hidden := hiddenReplica(t, db, "new")
	require.Empty(t, db.Stale())

	require.NoError(t, b.ReplaceBy(hidden, errPositionLost))
	require.NoError(t, hidden.Abandon())
	require.Same(t, b, load(t, db, "a"))
	require.Equal(t, "new", get(t, b, "k"))
	require.False(t, b.IsCorrupt())
	require.EqualValues(t, 1, db.Resyncs())
	require.Len(t, storedNames(t, db), 1)
	require.NoError(t, db.Close())

	stale := openCacheIn(t, disk).Stale()
	require.Len(t, stale, 1)
	require.NoError(t, stale[0].Load(t.Context()))
	require.Equal(t, "new", get(t, stale[0], "k"))
}

func TestDropSparesALaterBucketOfTheName(t *testing.T) {
	db := NewCache(testAPI)
	old := cached(t, db, "old")
	old.Drop()
	require.ErrorIs(t, old.engine.Err(), ErrBucketDeleted)

	cached(t, db, "new")
	old.Drop()
	require.Equal(t, "new", get(t, load(t, db, "a"), "k"))
}

func TestDirectoryOfACacheCannotBeShared(t *testing.T) {
	backend, err := filestore.Open(t.TempDir(), filestore.Options{})
	require.NoError(t, err)
	db, err := OpenCache(testAPI, backend)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.LockedDirectory()
	require.ErrorIs(t, err, errors.ErrUnsupported)
}
