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

// A directory that is opened again and again, its key tables damaged at times, behaves like a bucket
// in memory. So does a live reader.
func TestOnDemandLikeMemory(t *testing.T) {
	const keys = 300
	ctx := t.Context()
	for seed := range uint64(2) {
		rng := rand.New(rand.NewPCG(seed, 1))
		dir := t.TempDir()
		cfg := kv.Config{Bucket: "b", History: uint8(1 + 2*(seed%2)), Compression: seed == 1}
		model, err := kv.New().CreateBucket(ctx, cfg)
		require.NoError(t, err)
		var newest uint64
		for opening := range 60 {
			opts := []kv.OpenOption{kv.SyncNever(), kv.SegmentSize(64 << 10), kv.LoadOnDemand()}
			if opening%7 == 6 { // a writer without the option takes its turn
				opts = opts[:2]
			}
			db, err := kv.Open(dir, opts...)
			require.NoError(t, err)
			b, err := db.CreateBucket(ctx, cfg)
			require.NoError(t, err)
			var live *kv.DB
			var reader *kv.Bucket
			steps := []int{1, 3, 10, 30, 200}[rng.IntN(5)]
			for step := range steps {
				if step == 1+opening%3 {
					live, err = kv.OpenReadOnly(dir, kv.Live(), kv.SegmentSize(64<<10), kv.LoadOnDemand())
					require.NoError(t, err)
					reader, err = live.Bucket(ctx, "b")
					require.NoError(t, err)
				}
				i, kind, revision := rng.IntN(keys), rng.IntN(1000), 1+rng.Uint64N(newest+1)
				key := onDemandKey(i)
				if e, err := model.Newest(ctx, key); err == nil && kind%3 > 0 {
					revision = e.Revision
				}
				value := []byte(strings.Repeat(fmt.Sprint(newest), rng.IntN(100)))
				op := []kv.Op{
					kv.PutOp(key, value), kv.PutOp(key, value), kv.CreateOp(key, value), kv.UpdateOp(key, value, revision),
					kv.PutOp(key, value, kv.Headers(map[string][]string{"A": {key}})),
					kv.DeleteOp(key), kv.PurgeOp(key), kv.RevertOp(key, revision),
				}[kind%8]
				switch {
				case kind < 2:
					want, _ := model.Erase(ctx, key, revision)
					got, err := b.Erase(ctx, key, revision)
					require.NoError(t, err)
					require.Equal(t, want, got)
				case kind < 500:
					want, wantErr := model.Write(ctx, op)
					got, err := b.Write(ctx, op)
					require.Equal(t, fmt.Sprint(want, wantErr), fmt.Sprint(got, err))
					newest = max(newest, got)
				default:
					want := observe(t, model, kind, i, revision)
					require.Equal(t, want, observe(t, b, kind, i, revision))
					if reader != nil {
						require.Equal(t, want, observe(t, reader, kind, i, revision))
					}
				}
			}
			for _, each := range []*kv.Bucket{b, reader} {
				if each != nil && opening%10 == 9 {
					want, _ := model.Status(ctx)
					got, err := each.Status(ctx)
					require.NoError(t, err)
					require.Equal(t, []any{want.Keys, want.Markers, want.Values, want.Bytes, want.Oldest, want.Newest},
						[]any{got.Keys, got.Markers, got.Values, got.Bytes, got.Oldest, got.Newest})
				}
			}
			if live != nil {
				require.NoError(t, live.Close())
			}
			require.NoError(t, db.Close())
			tables, _ := filepath.Glob(filepath.Join(dir, "*", "*.keys.*"))
			if len(tables) > 0 && opening%2 == 0 {
				name := tables[rng.IntN(len(tables))]
				content, _ := os.ReadFile(name)
				switch at := rng.IntN(len(content)); rng.IntN(3) {
				case 0:
					content = content[:max(at, 1)]
				case 1:
					content[at] ^= 1 << rng.IntN(8)
				default:
					content, _ = os.ReadFile(tables[rng.IntN(len(tables))])
				}
				require.NoError(t, os.WriteFile(name, content, 0o600))
			}
		}
	}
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
