package bench

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

var memoryPeers = []string{"map", "natskv", "connect", "client", "buntdb", "go-memdb", "pebble", "badger", "nats-server"}

func BenchmarkGet(b *testing.B) { benchmarkMemory(b, memoryPeers, (*trial).gets) }
func BenchmarkPut(b *testing.B) { benchmarkMemory(b, memoryPeers, (*trial).puts) }

// BenchmarkUpdate writes keys if their revision is the expected one. The map has no revisions and just writes.
func BenchmarkUpdate(b *testing.B) {
	benchmarkMemory(b, []string{"map", "natskv", "nats-server"}, (*trial).updates)
}

func benchmarkMemory(b *testing.B, peers []string, work func(*trial, *worker) error) {
	bySize(b, peers, func(b *testing.B, engine string, data *dataset, goroutines []int) {
		t := open(b, engine, options{}, data)
		for _, n := range goroutines {
			run(b, fmt.Sprintf("goroutines=%d", n), n, t, work)
		}
	})
}

// BenchmarkSmall overwrites the keys of a bucket that fits into the CPU cache, so no cache miss
// hides the instructions.
func BenchmarkSmall(b *testing.B) {
	data := newDataset(4000)
	each(b, []string{"kv", "map", "buntdb"}, func(b *testing.B, engine string) {
		t := open(b, engine, options{}, data)
		for _, n := range []int{1, 8} {
			run(b, fmt.Sprintf("goroutines=%d", n), n, t, (*trial).puts)
		}
	})
}

// bySize measures kv and its peers with 200,000 keys, and kv and the map with a million.
func bySize(b *testing.B, peers []string, f func(b *testing.B, engine string, data *dataset, goroutines []int)) {
	goroutines := []int{1, 8}
	for _, keys := range []int{200_000, 1_000_000} {
		keys = size(keys)
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			data := newDataset(keys)
			each(b, append([]string{"kv"}, peers...), func(b *testing.B, engine string) { f(b, engine, data, goroutines) })
		})
		peers = []string{"map"}
		goroutines = []int{1, 64}
	}
}

// BenchmarkCreate creates all keys in an empty engine. An operation is one key.
func BenchmarkCreate(b *testing.B) {
	peers := []string{"map", "natskv", "buntdb"} // the others take seconds
	bySize(b, peers, func(b *testing.B, engine string, data *dataset, goroutines []int) {
		for _, n := range goroutines {
			b.Run(fmt.Sprintf("goroutines=%d", n), func(b *testing.B) {
				for b.Loop() {
					b.StopTimer()
					t, err := newTrial(engines[engine], options{}, data)
					require.NoError(b, err)
					b.StartTimer()
					err = t.share(n, len(data.keys), (*trial).creates)
					b.StopTimer()
					require.NoError(b, err)
					require.NoError(b, t.finish())
					b.StartTimer()
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(data.keys)), "ns/op")
			})
		}
	})
}

// BenchmarkDelete deletes all keys, in another order than they were created. An operation is one key.
func BenchmarkDelete(b *testing.B) {
	const stride = 7919 // a prime, so that every key has its turn
	data := newDataset(size(200_000))
	each(b, []string{"kv", "buntdb"}, func(b *testing.B, engine string) {
		for b.Loop() {
			b.StopTimer()
			t, err := newTrial(engines[engine], options{}, data)
			require.NoError(b, err)
			require.NoError(b, t.fill())
			runtime.GC()
			b.StartTimer()
			for i := range data.keys {
				if err := t.engine.(deleter).delete(data.key(i*stride%len(data.keys), 0)); err != nil {
					b.Fatal(err)
				}
			}
			b.StopTimer()
			require.NoError(b, t.list(nil, ""))
			require.NoError(b, t.close())
			b.StartTimer()
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(data.keys)), "ns/op")
	})
}

// BenchmarkHeap reports the heap per key, without the bytes of keys and values. The first listing may build an
// index, so the heap is measured before and after it.
func BenchmarkHeap(b *testing.B) {
	data := newDataset(size(200_000))
	sorted := slices.Sorted(slices.Values(data.keys))
	each(b, []string{"kv", "map", "buntdb"}, func(b *testing.B, engine string) {
		for b.Loop() {
			t, err := newTrial(engines[engine], options{}, data)
			require.NoError(b, err)
			before := heap()
			report := func(unit string) {
				b.ReportMetric(float64(heap()-before-data.bytes())/float64(len(data.keys)), unit)
			}
			require.NoError(b, t.fill())
			report("B/key")
			if _, ok := t.engine.(lister); ok {
				require.NoError(b, t.list(sorted, ""))
				report("B/key-listed")
			}
			require.NoError(b, t.finish())
		}
		b.ReportMetric(0, "ns/op")
	})
}

// heap returns the bytes of heap in use.
func heap() int {
	runtime.GC()
	runtime.GC() // empties pools
	return int(memStats().HeapAlloc)
}

// BenchmarkHistory reads the ten revisions of a key.
func BenchmarkHistory(b *testing.B) {
	data := newDataset(size(10_000))
	each(b, []string{"kv", "natskv", "nats-server"}, func(b *testing.B, engine string) {
		run(b, "goroutines=1", 1, open(b, engine, options{depth: 10}, data), (*trial).histories)
	})
}

// BenchmarkStart opens an engine in memory, writes a key and closes the engine.
func BenchmarkStart(b *testing.B) {
	data := newDataset(1)
	each(b, []string{"kv", "natskv", "nats-server"}, func(b *testing.B, engine string) {
		for b.Loop() {
			t, err := newTrial(engines[engine], options{}, data)
			require.NoError(b, err)
			require.NoError(b, t.putNext(0))
			require.NoError(b, t.close())
		}
	})
}
