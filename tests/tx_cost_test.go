package tests_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

// Reading and writing a key adds to a transaction only the allocations of a Put.
func TestSmallTransactionAllocatesLikeAPut(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	n := 0
	allocations := func(write func(key string) error) float64 {
		return testing.AllocsPerRun(100, func() {
			n++
			require.NoError(t, write(strconv.Itoa(1000+n)))
		})
	}
	value := []byte("value")
	separate := allocations(func(key string) error {
		_, _ = b.Transact(t.Context(), func(*kv.Tx) error { return nil })
		return errOf(b.Create(t.Context(), key, value))
	})
	together := allocations(func(key string) error {
		return errOf(b.Transact(t.Context(), func(tx *kv.Tx) error { return tx.Create(key, value) }))
	})
	require.LessOrEqual(t, together, separate)
}

// BenchmarkTransactCost measures transactions of n steps. The time per step must not grow with n. Each
// step is followed by a concurrent write of another key, which validation has to check, and which makes
// the snapshot of a third attempt out of date.
func BenchmarkTransactCost(b *testing.B) {
	list := func(tx *kv.Tx, pattern string, opts ...kv.ListOption) {
		for range tx.Keys(pattern, opts...) {
		}
	}
	steps := []struct {
		name string
		do   func(tx *kv.Tx, id string)
	}{
		{"one key", func(tx *kv.Tx, _ string) {
			_ = tx.Put("k", nil)
			_, _ = tx.History("k")
		}},
		{"keys", func(tx *kv.Tx, id string) { _ = tx.Create("k."+id, nil) }},
		{"prefixes", func(tx *kv.Tx, id string) {
			list(tx, "k."+id+".*")
			_ = tx.Create("k."+id+".name", nil)
		}},
		{"wildcards", func(tx *kv.Tx, id string) { list(tx, "*."+id+".*", kv.Prefix("k")) }},
		{"bounds", func(tx *kv.Tx, id string) { list(tx, ">", kv.Between("k."+id, "k."+id+".z")) }},
	}
	for _, step := range steps {
		for _, attempt := range []int{1, 3} {
			for _, order := range []string{"sorted", "random"} {
				for _, n := range []int{2000, 20_000} {
					b.Run(fmt.Sprintf("%s/attempt=%d/order=%s/n=%d", step.name, attempt, order, n), func(b *testing.B) {
						ids := make([]string, n)
						for i := range ids {
							ids[i] = fmt.Sprintf("%06d", i)
						}
						if order == "random" {
							rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
						}
						for b.Loop() {
							transactSteps(b, attempt, ids, step.do)
						}
						b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/step")
					})
				}
			}
		}
	}
}

// transactSteps makes one step for each ID in the given attempt of a transaction on a new bucket.
func transactSteps(b *testing.B, attempt int, ids []string, step func(tx *kv.Tx, id string)) {
	ctx := b.Context()
	bucket, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(b, err)
	calls := 0
	_, err = bucket.Transact(ctx, func(tx *kv.Tx) error {
		calls++
		_, _ = tx.Get("busy")
		if calls < attempt {
			require.NoError(b, errOf(bucket.Put(ctx, "busy", nil)))
			return tx.Put("result", nil)
		}
		for _, id := range ids {
			step(tx, id)
			require.NoError(b, errOf(bucket.Put(ctx, "other."+id, nil)))
		}
		return tx.Put("result", nil)
	})
	require.NoError(b, err)
	require.Equal(b, attempt, calls)
}
