package tests_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

// holdLargeBatch returns when a large batch holds the lock of a bucket, which lasts until the test ends.
func holdLargeBatch(t *testing.T, b *kv.Bucket) {
	ops := make([]kv.Op, 5000)
	for i := range ops {
		ops[i] = kv.PutOp(fmt.Sprint("bulk.", i), nil)
	}
	b.Observe(func(kv.Entry, uint64) { <-t.Context().Done() })
	go func() { assert.NoError(t, errOf(b.Apply(context.Background(), ops...))) }()
	synctest.Wait()
}

// Otherwise an update would wait for one batch per expired key.
func TestCopyExpiresKeysDuringALargeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		b := apitest.NewBucket(t, kv.New(), kv.Config{})
		for _, key := range []string{"lease.a", "lease.b"} {
			require.NoError(t, errOf(b.PutString(ctx, key, "held", kv.KeyTTL(time.Second))))
		}
		var gone []string
		c := b.Copy("lease.*", nil, func(key string) error {
			if len(gone) == 0 {
				holdLargeBatch(t, b)
			}
			gone = append(gone, key)
			return nil
		})
		require.NoError(t, c.Update(ctx))
		time.Sleep(time.Minute)
		require.NoError(t, c.Update(ctx))
		require.Equal(t, []string{"lease.a", "lease.b"}, gone)
	})
}

func TestLastSyncedDoesNotWaitForALargeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		b := apitest.NewBucket(t, kv.New(), kv.Config{})
		holdLargeBatch(t, b)
		_, err := b.LastSynced(ctx)
		require.ErrorIs(t, err, kv.ErrNotReplica)
	})
}
