package manual

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestCacheEvictsOldestWrites(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		cache, err := db.CreateBucket(ctx, kv.Config{Bucket: "cache", MaxBytes: 1 << 20, Evict: true})
		require.NoError(t, err)
		for i := range 25 {
			require.NoError(t, errOf(cache.Put(ctx, fmt.Sprint("page.", i), make([]byte, 100_000))))
		}
		time.Sleep(3 * time.Second) // on a cluster, reads follow evictions with a delay
		assert.EqualValues(t, 10, status(t, cache).Values)
		assert.ErrorIs(t, errOf(cache.Get(ctx, "page.14")), kv.ErrKeyNotFound)
		assert.NoError(t, errOf(cache.Get(ctx, "page.15")))
		assert.NoError(t, errOf(cache.Create(ctx, "page.0", nil)))

		half := make([]byte, 1<<19)
		assert.ErrorIs(t, errOf(cache.Apply(ctx, kv.PutOp("a", half), kv.PutOp("b", half))), kv.ErrBucketFull)
		assert.EqualValues(t, 11, status(t, cache).Values)
	})
}
