package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A shape describes the keys of a bucket.
type shape struct {
	name      string
	history   uint8
	revisions int // of each key
	options   []kv.PutOption
	isListed  bool // so the bucket has its B-tree
}

// BenchmarkCollection reports the CPU time of one garbage collection beside a bucket in a directory,
// and beside a map with as many keys.
func BenchmarkCollection(b *testing.B) {
	keys := size(200_000)
	for _, s := range []shape{
		{name: "plain", history: 1, revisions: 2},
		{name: "listed", history: 1, revisions: 2, isListed: true},
		{name: "ttl", history: 1, revisions: 2, options: []kv.PutOption{kv.KeyTTL(time.Hour)}},
		{name: "1-of-10", history: 10, revisions: 1},
		{name: "3-of-10", history: 10, revisions: 3},
		{name: "10-of-10", history: 10, revisions: 11},
		{name: "11-of-64", history: 64, revisions: 11}, // too long to be packed
	} {
		b.Run("shape="+s.name, func(b *testing.B) {
			each(b, []string{"kv", "map"}, func(b *testing.B, engine string) {
				var data any
				if engine == "kv" {
					data = s.fill(b, keys)
				} else {
					data = filledMap(keys)
				}
				runtime.GC() // frees the garbage of the writes
				reportCPUTime(b, 1, runtime.GC)
				runtime.KeepAlive(data)
			})
		})
	}
}

// BenchmarkPacking reports the CPU time for each key of the calls that unpack or copy packed keys, in
// a directory whose keys have full histories. Those of up to ten revisions are packed. A run
// of a few seconds is needed to include the collections that this saves.
func BenchmarkPacking(b *testing.B) {
	const batchLen = 1000
	keys, value := size(50_000), make([]byte, valueSize)
	names, rng := recordKeys(keys), rand.New(rand.NewPCG(1, 2))
	for _, depth := range []uint8{1, 3, 10, 11} {
		b.Run(fmt.Sprintf("engine=kv/history=%d", depth), func(b *testing.B) {
			bucket := shape{history: depth, revisions: int(depth)}.fill(b, keys)
			run := func(name string, n int, step func() error) {
				b.Run("call="+name, func(b *testing.B) { reportCPUTime(b, n, func() { require.NoError(b, step()) }) })
			}
			run("Watch", keys, func() error { return watchAll(b.Context(), bucket, keys) })
			run("Export", keys*int(depth), func() error { return bucket.Export(b.Context(), io.Discard) })
			run("EntriesAt", keys, func() (err error) {
				for _, err = range bucket.EntriesAt(b.Context(), ">", uint64(keys*int(depth)-1)) {
				}
				return err
			})
			run("Put", batchLen, func() (err error) {
				for i := 0; i < batchLen && err == nil; i++ {
					_, err = bucket.Put(b.Context(), names[rng.IntN(keys)], value)
				}
				return err
			})
			run("Apply", batchLen, func() error {
				ops := make([]kv.Op, batchLen)
				for i := range ops {
					ops[i] = kv.PutOp(names[rng.IntN(keys)], value)
				}
				_, err := bucket.Apply(b.Context(), ops...)
				return err
			})
		})
	}
}

// watchAll reads the initial entries of a watcher.
func watchAll(ctx context.Context, bucket *kv.Bucket, keys int) error {
	w, err := bucket.Watch(ctx, ">")
	if err != nil {
		return err
	}
	defer w.Stop()
	for _, err := range w.Events(ctx) {
		if keys--; keys == 0 || err != nil {
			return err
		}
	}
	return errors.New("the watcher has stopped early")
}

// reportCPUTime repeats a step of n operations.
func reportCPUTime(b *testing.B, n int, step func()) {
	began := cpuTime()
	for b.Loop() {
		step()
	}
	b.ReportMetric(float64(cpuTime()-began)/float64(b.N*n), "ns/op")
}

// fill returns a bucket in a new directory, whose keys were written in a random order.
func (s shape) fill(b *testing.B, keys int) *kv.Bucket {
	db, err := kv.Open(b.TempDir(), kv.SyncNever())
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, db.Close()) })
	return s.fillIn(b, db, keys)
}

// fillIn is fill for the bucket "b" of a database.
func (s shape) fillIn(b *testing.B, db *kv.DB, keys int) *kv.Bucket {
	bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: "b", History: s.history})
	require.NoError(b, err)
	value, rng := make([]byte, valueSize), rand.New(rand.NewPCG(1, 2))
	for range s.revisions {
		for _, i := range rng.Perm(keys) {
			if _, err := bucket.Put(b.Context(), recordKey(i), value, s.options...); err != nil {
				b.Fatal(err)
			}
		}
	}
	if s.isListed {
		for _, err := range bucket.Keys(b.Context(), ">", kv.Limit(1)) {
			require.NoError(b, err)
		}
	}
	status, err := bucket.Status(b.Context())
	require.NoError(b, err)
	require.EqualValues(b, keys*min(s.revisions, int(s.history)), status.Values)
	return bucket
}

func filledMap(keys int) map[string][]byte {
	m := map[string][]byte{}
	for i := range keys {
		m[recordKey(i)] = make([]byte, valueSize)
	}
	return m
}
