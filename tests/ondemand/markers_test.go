package ondemand_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The notes of expired markers cost a short run little more than the bytes of the manifest, and are
// there when a read of the past needs them.
func TestExpiredMarkersInShortRuns(t *testing.T) {
	testsize.SkipIfQuick(t)
	const keys = 30_000
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		run := func(work func(*kv.Bucket)) {
			db, err := kv.Open("db", kv.FileSystem(disk), kv.LoadOnDemand())
			require.NoError(t, err)
			b, err := db.EnsureBucket(ctx, kv.Config{Bucket: "b", History: 5, DeleteMarkerTTL: time.Hour})
			require.NoError(t, err)
			work(b)
			require.NoError(t, db.Close())
		}
		run(func(b *kv.Bucket) {
			var ops []kv.Op
			for i := range 3 * keys {
				key := fmt.Sprint("k.", i%keys)
				ops = append(ops, []kv.Op{kv.PutOp(key, nil), kv.DeleteOp(key), kv.PutOp(key, nil)}[i/keys])
			}
			_, err := b.Apply(ctx, ops...)
			require.NoError(t, err)
			time.Sleep(2 * time.Hour)
			require.NoError(t, b.Compact(ctx))
		})

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		run(func(b *kv.Bucket) {
			_, err := b.Get(ctx, "k.1")
			require.NoError(t, err)
		})
		runtime.ReadMemStats(&after)
		var manifestSize int64
		for _, f := range disk.Files() {
			if filepath.Base(f.Name) == "MANIFEST" {
				manifestSize = f.Size
			}
		}
		assert.Less(t, int64(after.TotalAlloc-before.TotalAlloc), 5*manifestSize)

		const firstOfKey, markerOfKey = 2, keys + 2
		run(func(b *kv.Bucket) {
			_, err := b.PutString(ctx, "k.2", "")
			require.NoError(t, err)
		})
		run(func(b *kv.Bucket) {
			e, err := b.GetAt(ctx, "k.1", markerOfKey-1)
			require.NoError(t, err)
			assert.EqualValues(t, firstOfKey, e.Revision)
			_, err = b.GetAt(ctx, "k.1", markerOfKey)
			assert.ErrorIs(t, err, kv.ErrHistoryTrimmed)
		})
	})
}
