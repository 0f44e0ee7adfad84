package tests_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// BenchmarkCopyResume resumes a view of 100,000 keys, of which none has changed.
func BenchmarkCopyResume(b *testing.B) {
	ctx := b.Context()
	bucket, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "b"})
	require.NoError(b, err)
	keys := make([]string, 100_000)
	var revision uint64
	for i := range keys {
		keys[i] = fmt.Sprint("key.", i)
		revision, err = bucket.PutString(ctx, keys[i], "value")
		require.NoError(b, err)
	}
	slices.Sort(keys)
	for b.Loop() {
		c := bucket.Copy(">", nil, nil)
		c.Resume(bucket.Position(revision), slices.Values(keys))
		require.NoError(b, c.Update(ctx))
	}
}
