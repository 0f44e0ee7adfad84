package bench

import (
	"flag"
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// These benchmarks measure how the cost of a call grows with the number of keys.

var huge = flag.Bool("huge", false, "also run BenchmarkFirstList and BenchmarkShort with ten million keys, which needs 8 GB of memory")

// BenchmarkInsertScan inserts a key at a random position and reads the ten entries that begin there.
func BenchmarkInsertScan(b *testing.B) {
	const scanLength = 10
	for _, keys := range []int{size(20_000), size(1_000_000)} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			each(b, []string{"kv", "buntdb"}, func(b *testing.B, engine string) {
				d := openDriver(b, engine, options{}, keys)
				require.NoError(b, d.scan(d.keys[0], scanLength)) // may build an index
				runtime.GC()
				for i := keys; b.Loop(); i++ {
					key := recordKey(i)
					if err := d.put(key, d.data.value(i, 0)); err != nil {
						b.Fatal(err)
					}
					if err := d.scan(key, scanLength); err != nil {
						b.Fatal(err)
					}
				}
			})
		})
	}
}

// BenchmarkFirstList opens a directory and lists the first key, which builds the ordered index.
func BenchmarkFirstList(b *testing.B) {
	sizes := []int{size(1_000_000)}
	if *huge {
		sizes = append(sizes, size(10_000_000))
	}
	for _, keys := range sizes {
		b.Run(fmt.Sprintf("keys=%d/engine=kv", keys), func(b *testing.B) {
			t := openFiles(b, "kv", newDataset(keys))
			t.data, t.version, t.revision = nil, nil, nil // keeps the dataset out of the collector's work
			for b.Loop() {
				b.StopTimer()
				runtime.GC()
				b.StartTimer()
				require.NoError(b, t.reopen(t.options))
				listed := 0
				for _, err := range t.engine.(*kvEngine).bucket.Keys(b.Context(), ">", kv.Limit(1)) {
					require.NoError(b, err)
					listed++
				}
				b.StopTimer()
				require.Equal(b, 1, listed)
				require.NoError(b, t.close())
				b.StartTimer()
			}
		})
	}
}
