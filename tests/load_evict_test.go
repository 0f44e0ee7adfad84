package tests_test

import (
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// cachePairs yields ten bytes for each number in a half-open range.
func cachePairs(from, to int) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for i := from; i < to && yield(fmt.Sprintf("%05d", i), []byte("value")); i++ {
		}
	}
}

func TestLoadDoesNotEvictSkippedKeys(t *testing.T) {
	const size = 3000 // several batches
	for name, option := range map[string]kv.LoadOption{"changes": kv.OnlyChanges(), "keep": kv.KeepExisting()} {
		t.Run(name, func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
				b := apitest.NewBucket(t, db, cacheOf(size))
				load := func(from, to int) int {
					n, err := b.Load(t.Context(), cachePairs(from, to), option)
					require.NoError(t, err)
					return n
				}
				requireKeys := func(from, to int) {
					var want []string
					for key := range cachePairs(from, to) {
						want = append(want, key)
					}
					require.Equal(t, want, keysWithValue(t, b))
				}
				load(0, size-500)
				load(9000, 9500)
				require.Equal(t, size, load(0, size))
				requireKeys(0, size)
				require.Zero(t, load(0, size))
				load(0, 3*size)
				requireKeys(2*size, 3*size)
				require.Equal(t, 1, load(2*size+1, 3*size+1), "it evicts no skipped key")
			})
		})
	}
}

func TestLoadWritesAnUnchangedKeyOnlyIfItWouldEvictIt(t *testing.T) {
	const large = 1100 // more than a batch
	load := func(b *kv.Bucket, from, to int) int {
		n, err := b.Load(t.Context(), cachePairs(from, to), kv.OnlyChanges())
		require.NoError(t, err)
		return n
	}
	b := apitest.NewBucket(t, kv.New(), cacheOf(large))
	load(b, 1, large)
	require.Equal(t, 1, load(b, 0, large), "all keys fit")

	b = apitest.NewBucket(t, kv.New(), cacheOf(large))
	load(b, 0, large)
	require.Equal(t, 1, load(b, 0, large+1), "the unchanged keys precede the first write")

	b = apitest.NewBucket(t, kv.New(), cacheOf(10))
	load(b, 0, 8)
	load(b, 10, 11)
	load(b, 0, 20)
	require.Equal(t, "00010", keysWithValue(t, b)[0], "the keys that come last remain")
}

func TestLoadIntoACacheReportsAnInvalidKey(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), cacheOf(10))
	_, err := b.Load(t.Context(), maps.All(map[string][]byte{"a b": nil}))
	require.ErrorIs(t, err, kv.ErrInvalidKey)
}

func TestBatchThatDoesNotFitIsRejectedWhole(t *testing.T) {
	full := cacheOf(10)
	full.Evict = false
	n, err := apitest.NewBucket(t, kv.New(), full).Load(t.Context(), cachePairs(0, 11))
	require.ErrorIs(t, err, kv.ErrBucketFull)
	require.Zero(t, n)

	_, err = apitest.NewBucket(t, kv.New(), cacheOf(10)).Load(t.Context(), maps.All(map[string][]byte{"k": make([]byte, 101)}))
	require.ErrorIs(t, err, kv.ErrBucketFull)
}

func TestLoadRestoresAKeptKeyAsItWas(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), apitest.NewBucket(t, db, cacheOf(10))
		revise(t, b, "00000", "mine", kv.KeyTTL(time.Hour), kv.Headers(map[string][]string{"By": {"ann"}}))
		before, err := b.Get(ctx, "00000")
		require.NoError(t, err)
		fillCache(t, b, "a", "b", "c", "d", "e", "f")
		time.Sleep(time.Minute)
		require.NoError(t, errOf(b.Load(ctx, cachePairs(0, 5), kv.KeepExisting())))
		after, err := b.Get(ctx, "00000")
		require.NoError(t, err)
		require.Greater(t, after.Revision, before.Revision)
		after.Revision, after.Created = before.Revision, before.Created
		require.Equal(t, before, after)
	})
}

// The histories of repeated keys keep evicting values that the load has to write again.
func TestLoadOfRepeatedKeysNeedsSpaceByMaxBytes(t *testing.T) {
	testsize.SkipIfQuick(t)
	const keys, size, maxBytes, input = 200, 1000, 256 << 10, 20 << 20
	options := map[string]kv.LoadOption{"all": nil, "changes": kv.OnlyChanges()}
	for name, option := range testsize.Only(options, "changes") {
		t.Run(name, func(t *testing.T) {
			dir, err := kv.Open(t.TempDir(), kv.SyncNever(), kv.SegmentSize(maxBytes))
			require.NoError(t, err)
			defer dir.Close()
			for _, db := range []*kv.DB{kv.New(), dir} {
				b := apitest.NewBucket(t, db, kv.Config{History: 3, MaxBytes: maxBytes, Evict: true})
				random, last := rand.New(rand.NewPCG(1, 1)), map[string]int{}
				valueOf := func(i int) []byte { return fmt.Appendf(nil, "%*d", size, i) }
				before := heap()
				pairs := func(yield func(string, []byte) bool) {
					for i := range input / size {
						key := fmt.Sprint("key.", random.IntN(keys))
						last[key] = i
						require.True(t, yield(key, valueOf(i)))
					}
					require.Less(t, heap()-before, int64(input/5))
					require.NoError(t, b.Compact(t.Context()))
					status, err := b.Status(t.Context())
					require.NoError(t, err)
					require.Less(t, status.DiskSize, int64(input/5))
				}
				require.NoError(t, errOf(b.Load(t.Context(), pairs, option)))
				for key, i := range last {
					e, err := b.Get(t.Context(), key)
					require.NoError(t, err)
					require.Equal(t, valueOf(i), e.Value)
				}
			}
		})
	}
}
