package tests_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

// Readers merge new keys into the B-tree, in place if no other reader holds it. Each listing must
// still be a snapshot: the writer replaces one key at a time, so every state has the same size.
func TestConcurrentListingsAreSnapshots(t *testing.T) {
	t.Parallel()
	const keys, moves, readers = 400, 3000, 3
	ctx := t.Context()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(t, err)
	name := func(i int) string { return fmt.Sprintf("k.%05d", i*7919%100_000) }
	for i := range keys {
		require.NoError(t, errOf(b.Put(ctx, name(i), nil)))
	}
	list := func(opts ...kv.ListOption) (listed []string) {
		for key, err := range b.Keys(ctx, "k.>", opts...) {
			assert.NoError(t, err)
			listed = append(listed, key)
		}
		return listed
	}
	changed := make(chan struct{})
	var all sync.WaitGroup
	for reader := range readers {
		all.Go(func() {
			for range changed {
				var listed []string
				if reader == 0 {
					listed = list(kv.Reverse())
					slices.Reverse(listed)
				} else {
					listed = list()
				}
				assert.True(t, slices.IsSorted(listed))
				assert.Equal(t, keys, len(slices.Compact(listed)))
			}
		})
	}
	for i := range moves {
		assert.NoError(t, errOf(b.Apply(ctx, kv.DeleteOp(name(i)), kv.CreateOp(name(keys+i), nil))))
		changed <- struct{}{}
	}
	close(changed)
	all.Wait()

	var want []string
	for i := range keys {
		want = append(want, name(moves+i))
	}
	require.Equal(t, slices.Sorted(slices.Values(want)), list())
}

// A listing whose view is closed under it reports that, instead of ending as if it were complete.
func TestListingOfABucketThatIsDeleted(t *testing.T) {
	const keys = 1000
	for _, deleteAt := range []int{1, 100, 700} {
		ctx, db := t.Context(), kv.New()
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		for i := range keys {
			require.NoError(t, errOf(b.Put(ctx, fmt.Sprint(i), nil)))
		}
		var last error
		listed := 0
		for _, last = range b.Keys(ctx, ">") {
			listed++
			if listed == deleteAt {
				require.NoError(t, db.DeleteBucket(ctx, "B"))
			}
		}
		require.ErrorIs(t, last, kv.ErrBucketDeleted)
		require.Less(t, listed, keys)
	}
}

// After its context is done, a listing yields only the error, and not even that if the loop has ended.
func TestListingEndsWithItsContext(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	apitest.Put(t, b, "a", "b", "c")
	requireEndsWithContext(t, b.Keys)
	requireEndsWithContext(t, b.Entries)
}

func requireEndsWithContext[T any](t *testing.T, list func(context.Context, string, ...kv.ListOption) iter.Seq2[T, error]) {
	for _, want := range [][]error{{nil}, {nil, context.Canceled}} {
		ctx, cancel := context.WithCancel(t.Context())
		var got []error
		for _, err := range list(ctx, ">") {
			got = append(got, err)
			cancel()
			if len(got) == len(want) {
				break
			}
		}
		cancel()
		require.Equal(t, want, got)
	}
}
