package bench

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

var fileEngines = []string{"kv", "pebble", "bbolt", "buntdb", "badger", "nats-server"}

// openFiles returns a closed trial with all data in files. Each use begins with reopen and ends with finish.
func openFiles(b *testing.B, engine string, data *dataset) *trial {
	return fillFiles(b, engines[engine], data)
}

func fillFiles(b *testing.B, open func(options) (engine, error), data *dataset) *trial {
	t, err := newTrial(open, options{dir: b.TempDir(), sync: syncNever}, data)
	require.NoError(b, err)
	require.NoError(b, t.fill())
	require.NoError(b, t.finish())
	return t
}

// BenchmarkFileGet reads files that are in the page cache.
func BenchmarkFileGet(b *testing.B) {
	data := newDataset(size(200_000))
	each(b, fileEngines, func(b *testing.B, engine string) {
		t := openFiles(b, engine, data)
		require.NoError(b, t.reopen(t.options))
		for _, n := range []int{1, 64} {
			run(b, fmt.Sprintf("goroutines=%d", n), n, t, (*trial).gets)
		}
		require.NoError(b, t.finish())
	})
}

// BenchmarkFileHeap opens a directory and reports the whole heap per key, including the keys and
// values that the engine keeps in memory. Mapped files and pebble's block cache are outside of it.
func BenchmarkFileHeap(b *testing.B) {
	data := newDataset(size(200_000))
	each(b, []string{"kv", "buntdb", "bbolt", "pebble"}, func(b *testing.B, engine string) {
		t := openFiles(b, engine, data)
		for b.Loop() {
			t.engine = nil // a closed engine may retain its data
			before := heap()
			require.NoError(b, t.reopen(t.options))
			require.NoError(b, t.check()) // may load the bucket
			b.ReportMetric(float64(heap()-before)/float64(len(data.keys)), "B/key")
			require.NoError(b, t.finish())
		}
		b.ReportMetric(0, "ns/op")
	})
}

// BenchmarkFilePut overwrites random keys. Without syncs it can end before an engine compacts:
// BenchmarkSpace measures the sustained rate.
func BenchmarkFilePut(b *testing.B) {
	data := newDataset(size(200_000))
	each(b, append([]string{"append"}, fileEngines...), func(b *testing.B, engine string) {
		t := openFiles(b, engine, data)
		for _, sync := range []syncPolicy{syncAlways, syncSimulated, syncNever} {
			if sync == syncSimulated && !slices.Contains(simulatingEngines, engine) {
				continue
			}
			for _, n := range []int{1, 64} {
				require.NoError(b, t.reopen(options{dir: t.options.dir, sync: sync, writers: n}))
				run(b, fmt.Sprintf("sync=%s/goroutines=%d", sync, n), n, t, (*trial).puts)
				require.NoError(b, t.finish())
			}
		}
	})
}

// BenchmarkBuckets overwrites random keys of 100 buckets, with syncs. pebble has key prefixes instead.
func BenchmarkBuckets(b *testing.B) {
	const writers = 64
	data := newDataset(size(200_000))
	spread := map[string]func(options) (engine, error){"kv": openKVBuckets, "bbolt": openBboltBuckets, "pebble": openPebble}
	each(b, []string{"kv", "pebble", "bbolt"}, func(b *testing.B, engine string) {
		t := fillFiles(b, spread[engine], data)
		for _, sync := range []syncPolicy{syncAlways, syncSimulated} {
			require.NoError(b, t.reopen(options{dir: t.options.dir, sync: sync, writers: writers}))
			require.NoError(b, t.share(writers, 10*bucketCount, (*trial).puts)) // a first write can create a file
			run(b, fmt.Sprintf("sync=%s/goroutines=%d", sync, writers), writers, t, (*trial).puts)
			require.NoError(b, t.finish())
		}
	})
}

// BenchmarkOpen opens a directory with a million keys. The map has no files, so it is filled again.
func BenchmarkOpen(b *testing.B) {
	data := newDataset(size(1_000_000))
	each(b, []string{"kv", "map"}, func(b *testing.B, engine string) {
		t := openFiles(b, engine, data)
		for b.Loop() {
			b.StopTimer()
			runtime.GC()
			b.StartTimer()
			require.NoError(b, t.reopen(t.options))
			if engine == "map" {
				require.NoError(b, t.fill())
			}
			b.StopTimer()
			require.NoError(b, t.finish())
			b.StartTimer()
		}
	})
}

// BenchmarkSpace overwrites random keys without syncs, four times as many as there are, which is long enough for
// compaction to count. It also reports the largest size of the directory, as a multiple of the bytes of keys and values.
func BenchmarkSpace(b *testing.B) {
	data := newDataset(size(200_000))
	ops := 4 * len(data.keys)
	for _, writers := range []int{1, 64} {
		b.Run(fmt.Sprintf("goroutines=%d", writers), func(b *testing.B) {
			each(b, []string{"kv", "kv-lazy", "pebble", "pebble-write"}, func(b *testing.B, engine string) {
				t := openFiles(b, engine, data)
				require.NoError(b, t.reopen(t.options))
				for b.Loop() {
					stop := watchDisk(t.options.dir)
					require.NoError(b, t.share(writers, ops, (*trial).puts))
					most, err := stop()
					require.NoError(b, err)
					b.ReportMetric(float64(most)/float64(data.bytes()), "disk/live")
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*ops), "ns/op")
				if p, ok := t.engine.(*pebbleEngine); ok {
					b.ReportMetric(float64(p.compactions()), "compactions")
				}
				require.NoError(b, t.finish())
			})
		})
	}
}
