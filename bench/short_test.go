package bench

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	// shortRuns includes two of the runs in which revkv merges the segments of earlier ones.
	shortRuns = 17
	// shortTime ends the runs of a slow engine early.
	shortTime = 500 * time.Millisecond
)

// BenchmarkShort is a short program: it opens a directory, reads one key, lists a thousandth of the
// keys or writes one key with a sync, and closes the directory. It reports the median of the runs.
func BenchmarkShort(b *testing.B) {
	scalable := []string{"kv", "kv-demand", "pebble"} // the others take too long to fill
	benchmarkShort(b, "200k", 200_000, append(scalable, "bbolt", "buntdb", "badger"))
	benchmarkShort(b, "1M", 1_000_000, scalable)
	if *huge {
		benchmarkShort(b, "10M", 10_000_000, scalable)
	}
}

func benchmarkShort(b *testing.B, label string, keys int, engines []string) {
	b.Run("keys="+label, func(b *testing.B) {
		data := newDataset(size(keys))
		prefix := prefixOf(7)
		listed := slices.DeleteFunc(slices.Clone(data.keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })
		slices.Sort(listed)
		each(b, engines, func(b *testing.B, engine string) {
			t := openFiles(b, engine, data)
			if engine == "kv-demand" {
				for range len(data.keys) / 1_000_000 { // each Close has a limited time for key tables
					require.NoError(b, t.reopen(t.options))
					require.NoError(b, t.close())
				}
				require.NoError(b, syncFiles(t.options.dir))
			}
			rng := rand.New(rand.NewPCG(1, 2))
			runShort(b, "get", t, syncNever, func() error { return t.verify(rng.IntN(len(data.keys))) })
			if _, ok := t.engine.(lister); ok {
				runShort(b, "list", t, syncNever, func() error { return t.list(listed, prefix) })
			}
			runShort(b, "put", t, syncAlways, func() error { return t.putNext(rng.IntN(len(data.keys))) })
			require.NoError(b, t.reopen(t.options))
			for i, version := range t.version {
				if version > 0 {
					require.NoError(b, t.verify(i))
				}
			}
			require.NoError(b, t.close())
		})
	})
}

// verify reads the i-th key, and compares it with the value written last.
func (t *trial) verify(i int) error {
	value, err := t.get(t.data.keys[i])
	if err == nil && !bytes.Equal(value, t.data.value(i, t.version[i])) {
		return fmt.Errorf("get %q: the value is not version %d", t.data.keys[i], t.version[i])
	}
	return err
}

// runShort measures runs that open the engine, work and close it.
func runShort(b *testing.B, name string, t *trial, sync syncPolicy, work func() error) {
	b.Run("run="+name, func(b *testing.B) {
		var times []time.Duration
		var total time.Duration
		runtime.GC() // not at the cost of this engine
		for len(times) < shortRuns && total < shortTime {
			began := time.Now()
			require.NoError(b, t.reopen(options{dir: t.options.dir, sync: sync}))
			require.NoError(b, work())
			require.NoError(b, t.close())
			took := time.Since(began)
			times = append(times, took)
			total += took
		}
		slices.Sort(times)
		b.ReportMetric(float64(times[len(times)/2]), "ns/op")
		b.ReportMetric(float64(total)/float64(len(times)), "mean-ns")
	})
}
