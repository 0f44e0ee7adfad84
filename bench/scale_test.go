package bench

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// These benchmarks measure how the cost of a call grows with the number of keys.

var huge = flag.Bool("huge", false, "also run BenchmarkFirstList, BenchmarkRestart and BenchmarkShort with ten million keys, which needs 8 GB of memory")

// BenchmarkInsertScan inserts a key at a random position and reads the ten entries that begin there.
func BenchmarkInsertScan(b *testing.B) {
	const scanLength = 10
	for _, keys := range []int{size(20_000), size(1_000_000)} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			each(b, []string{"kv", "buntdb"}, func(b *testing.B, engine string) {
				d := openDriver(b, engine, options{}, keys)
				repeat(b, func(n int) error {
					key := recordKey(keys + n)
					if err := d.put(key, d.data.value(keys+n, 0)); err != nil {
						return err
					}
					return d.scan(key, scanLength)
				})
			})
		})
	}
}

// BenchmarkFirstList lists the first key of a newly opened directory, which builds the ordered
// index. The keys are random, or have one of a thousand tenants as their prefix.
func BenchmarkFirstList(b *testing.B) {
	sizes := []int{size(1_000_000)}
	if *huge {
		sizes = append(sizes, size(10_000_000))
	}
	for _, keys := range sizes {
		b.Run(fmt.Sprintf("keys=%d/shape=random/engine=kv", keys), func(b *testing.B) {
			benchmarkFirstList(b, datasetOf(recordKeys(keys)))
		})
		b.Run(fmt.Sprintf("keys=%d/shape=tenants/engine=kv", keys), func(b *testing.B) {
			benchmarkFirstList(b, newDataset(keys))
		})
	}
}

func benchmarkFirstList(b *testing.B, data *dataset) {
	first := slices.Min(data.keys)
	t := openFiles(b, "kv", data)
	t.data, t.version, t.revision = nil, nil, nil // keeps the dataset out of the collector's work
	for b.Loop() {
		b.StopTimer()
		t.engine = nil
		runtime.GC()
		require.NoError(b, t.reopen(t.options))
		b.StartTimer()
		var listed []string
		for key, err := range t.engine.(*kvEngine).bucket.Keys(b.Context(), ">", kv.Limit(1)) {
			require.NoError(b, err)
			listed = append(listed, key)
		}
		b.StopTimer()
		require.Equal(b, []string{first}, listed)
		require.NoError(b, t.close())
		b.StartTimer()
	}
}
