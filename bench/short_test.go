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

// A series of short runs ends after so many of them. For a slow engine it ends early: when it has
// taken a time, and another for each run so far.
type series struct {
	runs          int
	limit, perRun time.Duration
	sync          syncPolicy
}

var (
	shortReads = series{runs: 32, limit: 500 * time.Millisecond, sync: syncNever}
	// shortWrites includes what engines do now and then: revkv reads all its indexes in about one run
	// of a hundred, and pebble slows down while its small files accumulate.
	shortWrites = series{runs: 1000, limit: time.Second, perRun: 20 * time.Millisecond, sync: syncAlways}
)

func (s series) continues(runs int, total time.Duration) bool {
	const leastRuns = 2 // with -short
	return runs < max(size(s.runs), leastRuns) && total < s.limit+time.Duration(runs)*s.perRun
}

// BenchmarkShort is a short program: it opens a directory, reads one key, lists a thousandth of the
// keys or writes one key with a sync, and closes the directory. It reports the mean of the runs, and
// their median and maximum.
func BenchmarkShort(b *testing.B) {
	scalable := []string{"kv", "kv-demand", "bbolt", "pebble-default"} // the others take too long to fill
	benchmarkShort(b, "200k", 200_000, append(scalable, "buntdb", "badger"))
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
			data := data
			if engine == "bbolt" { // in random order, it would leave free pages, which each opening reads
				data = datasetOf(slices.Sorted(slices.Values(data.keys)))
			}
			t := openFiles(b, engine, data)
			if engine == "kv-demand" {
				for range len(data.keys) / 1_000_000 { // each Close has a limited time for key tables
					require.NoError(b, t.reopen(t.options))
					require.NoError(b, t.close())
				}
				require.NoError(b, syncFiles(t.options.dir))
			}
			rng := rand.New(rand.NewPCG(1, 2))
			runShort(b, "get", t, shortReads, func() error { return t.verify(rng.IntN(len(data.keys))) })
			runShort(b, "list", t, shortReads, func() error { return t.list(listed, prefix) })
			runShort(b, "put", t, shortWrites, func() error { return t.putNext(rng.IntN(len(data.keys))) })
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
func runShort(b *testing.B, name string, t *trial, s series, work func() error) {
	b.Run("run="+name, func(b *testing.B) {
		var times []time.Duration
		runtime.GC() // not at the cost of this engine
		for b.Loop() {
			start := time.Now()
			for runs := 0; s.continues(runs, time.Since(start)); runs++ {
				began := time.Now()
				require.NoError(b, t.reopen(options{dir: t.options.dir, sync: s.sync}))
				require.NoError(b, work())
				require.NoError(b, t.close())
				times = append(times, time.Since(began))
			}
		}
		slices.Sort(times)
		b.ReportMetric(float64(b.Elapsed())/float64(len(times)), "ns/op")
		b.ReportMetric(float64(times[len(times)/2]), "median-ns")
		b.ReportMetric(float64(times[len(times)-1]), "max-ns")
	})
}
