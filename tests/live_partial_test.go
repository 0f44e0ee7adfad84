package tests_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/apitest"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A reader that loads a prefix indexes no other key, of sealed segments or of the active one.
func TestLiveReaderOfAPrefix(t *testing.T) {
	ctx, disk := t.Context(), crashfs.New()
	writer := apitest.NewBucket(t, openOn(t, disk), kv.Config{History: 2})
	apitest.Put(t, writer, "a.1", "b", "a.2", "a.1", "a.1")
	require.NoError(t, writer.Compact(ctx))
	apitest.Put(t, writer, "a.1", "a.3", "c")
	require.NoError(t, errOf(writer.Erase(ctx, "a.2", 3)))

	db, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
	require.NoError(t, err)
	defer db.Close()
	seam.LoadOnly(db, "a.")
	b := bucketB(t, db)
	require.Equal(t, []string{"a.1", "a.3"}, keysWithValue(t, b))
	want, err := writer.History(ctx, "a.1")
	require.NoError(t, err)
	history, err := b.History(ctx, "a.1")
	require.NoError(t, err)
	require.Equal(t, want, history)

	w, err := b.Watch(ctx, "a.*", kv.UpdatesOnly(), kv.EveryRevision(10))
	require.NoError(t, err)
	defer w.Stop()
	apitest.Put(t, writer, "d", "a.4")
	e, err := w.Next(ctx)
	require.NoError(t, err)
	require.Equal(t, "a.4", e.Key)
}
