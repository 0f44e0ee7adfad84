package ondemand_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func onDemandKey(i int) string { return fmt.Sprintf("p%d.k%d", i%20, i) }

// observe describes the result of a read, without times.
func observe(t *testing.T, b *kv.Bucket, kind, i int, revision uint64) string {
	ctx, key := t.Context(), onDemandKey(i)
	var entries []kv.Entry
	var err error
	one := func(e kv.Entry, failed error) { entries, err = append(entries, e), errors.Join(err, failed) }
	switch kind % 5 {
	case 0:
		one(b.Get(ctx, key))
	case 1:
		entries, err = b.History(ctx, key)
	case 2:
		one(b.GetRevision(ctx, key, revision))
	case 3:
		one(b.Newest(ctx, key))
	default:
		for e, err := range b.Entries(ctx, fmt.Sprintf("p%d.>", i%20)) {
			one(e, err)
		}
	}
	var text strings.Builder
	for _, e := range entries {
		fmt.Fprintln(&text, e.Key, e.Revision, e.Operation, e.Delta, e.Headers, string(e.Value))
	}
	return fmt.Sprint(text.String(), err)
}

// Reads, writes and listings go on while all keys are loaded.
func TestOnDemandDuringLoad(t *testing.T) {
	const keys, workers = 10_000, 4
	ctx, dir := t.Context(), t.TempDir()
	counts := make([]int, keys)
	for opening := range 3 {
		db, err := kv.Open(dir, kv.SyncNever(), kv.SegmentSize(1<<20), kv.LoadOnDemand())
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", History: 2})
		require.NoError(t, err)
		put := func(i int) error {
			counts[i]++
			_, err := b.PutString(ctx, onDemandKey(i), fmt.Sprint(counts[i]))
			return err
		}
		for i := 0; opening == 0 && i < 2*keys; i++ {
			require.NoError(t, put(i%keys))
		}
		errs := make([]error, workers)
		var all sync.WaitGroup
		for w := range workers {
			rng := rand.New(rand.NewPCG(uint64(opening), uint64(w)))
			all.Go(func() {
				for n := 0; n < 200 && errs[w] == nil; n++ {
					i := rng.IntN(keys/workers)*workers + w
					history, err := b.History(ctx, onDemandKey(i))
					if err != nil || len(history) != 2 || string(history[1].Value) != fmt.Sprint(counts[i]) {
						errs[w] = fmt.Errorf("key %d has %v: %v", i, history, err)
						return
					}
					errs[w] = put(i)
					if n%50 == 40 {
						listed := 0
						for _, err := range b.Entries(ctx, fmt.Sprintf("p%d.>", i%20)) {
							errs[w] = errors.Join(errs[w], err)
							listed++
						}
						if listed != keys/20 {
							errs[w] = fmt.Errorf("listed %d keys", listed)
						}
					}
				}
			})
		}
		all.Wait()
		require.NoError(t, errors.Join(errs...))
		st, err := b.Status(ctx)
		require.NoError(t, err)
		require.Equal(t, []int{keys, 2 * keys}, []int{st.Keys, st.Values})
		require.NoError(t, db.Close())
	}
}

// Only the option writes key tables. They count in DiskSize, and leave with the keys that they name.
func TestKeyTablesLeaveWithTheirKeys(t *testing.T) {
	for _, eraser := range [][]kv.OpenOption{nil, {kv.LoadOnDemand()}} {
		ctx, dir := t.Context(), t.TempDir()
		with := func(opts []kv.OpenOption, use func(*kv.Bucket)) (tables []string) {
			db, err := kv.Open(dir, append(opts, kv.SyncNever(), kv.SegmentSize(1<<20))...)
			require.NoError(t, err)
			b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b"})
			require.NoError(t, err)
			use(b)
			require.NoError(t, db.Close())
			tables, _ = filepath.Glob(filepath.Join(dir, "*", "*.keys.*"))
			return tables
		}
		require.Empty(t, with(nil, func(b *kv.Bucket) {
			ops := []kv.Op{kv.PutOp("secret", nil)}
			for i := range 1000 {
				ops = append(ops, kv.PutOp(onDemandKey(i), nil))
			}
			_, err := b.Apply(ctx, ops...)
			require.NoError(t, err)
		}))
		require.NotEmpty(t, with([]kv.OpenOption{kv.LoadOnDemand()}, func(*kv.Bucket) {}))
		report, err := kv.Verify(ctx, dir, nil)
		require.NoError(t, err)
		require.NoError(t, report.Err())
		with(eraser, func(b *kv.Bucket) {
			st, err := b.Status(ctx)
			require.NoError(t, err)
			require.Len(t, contents(t, dir), int(st.DiskSize))
			_, err = b.Erase(ctx, "secret", st.Newest)
			require.NoError(t, err)
			require.NoError(t, b.Compact(ctx))
			require.False(t, strings.Contains(contents(t, dir), "secret"))
		})
	}
}

// contents returns the bytes of all files of the buckets.
func contents(t *testing.T, dir string) (all string) {
	names, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	require.NoError(t, err)
	for _, name := range names {
		data, err := os.ReadFile(name)
		require.NoError(t, err)
		all += string(data)
	}
	return all
}
