package bench

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var reverse = flag.Bool("reverse", false, "measure the engines of each benchmark in reverse order")

// size returns a number of keys, or fewer with -short.
func size(keys int) int {
	if testing.Short() {
		return keys / 200
	}
	return keys
}

// each measures engines one after the other, each in a sub-benchmark. f runs once; leaves below it run repeatedly.
func each(b *testing.B, engines []string, f func(b *testing.B, engine string)) {
	if *reverse {
		engines = slices.Clone(engines)
		slices.Reverse(engines)
	}
	for _, name := range engines {
		b.Run("engine="+name, func(b *testing.B) { f(b, name) })
	}
}

// open returns a trial with all data. It is checked and closed at the end of the benchmark.
func open(b *testing.B, engine string, o options, data *dataset) *trial {
	t, err := newTrial(engines[engine], o, data)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, t.finish()) })
	require.NoError(b, t.fill())
	return t
}

// run measures the work of several goroutines; one iteration is one operation.
func run(b *testing.B, name string, goroutines int, t *trial, work func(*trial, *worker) error) {
	b.Run(name, func(b *testing.B) {
		require.NoError(b, t.share(goroutines, b.N, work))
	})
}

// syncedTime is the least duration of a measurement of synced writes. The usual one would cover
// only about twenty commits of bbolt.
const syncedTime = time.Second

// runSynced is run for work that waits for the disk. It repeats that for at least syncedTime.
func runSynced(b *testing.B, name string, goroutines int, t *trial, work func(*trial, *worker) error) {
	b.Run(name, func(b *testing.B) { measureSynced(b, goroutines, t, work) })
}

// measureSynced is runSynced without a sub-benchmark. It returns the number of operations.
func measureSynced(b *testing.B, goroutines int, t *trial, work func(*trial, *worker) error) (ops int) {
	for b.Loop() {
		began := time.Now()
		for perGoroutine := 16; time.Since(began) < syncedTime; perGoroutine += perGoroutine / 4 {
			require.NoError(b, t.share(goroutines, perGoroutine*goroutines, work))
			ops += perGoroutine * goroutines
			if testing.Short() {
				break
			}
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(ops), "ns/op")
	return ops
}
