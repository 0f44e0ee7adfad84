package tests_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// The Copy has verified a and b when it finds that the view lacks c.
func TestResumedViewThatLacksAKeyGetsAllValues(t *testing.T) {
	ctx := t.Context()
	bucket, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "b"})
	require.NoError(t, err)
	var revision uint64
	for _, key := range []string{"a", "b", "c"} {
		revision, err = bucket.PutString(ctx, key, "value")
		require.NoError(t, err)
	}
	var calls []string
	c := bucket.Copy(">",
		func(e kv.Entry) error { calls = append(calls, "set "+e.Key); return nil },
		func(key string) error { calls = append(calls, "gone "+key); return nil },
	)
	c.Resume(bucket.Position(revision), slices.Values([]string{"a", "b", "d"}))
	require.NoError(t, c.Update(ctx))
	require.Equal(t, []string{"set a", "set b", "set c", "gone d"}, calls)
}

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
