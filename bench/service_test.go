package bench

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	serviceRate    = 20_000 // requests per second
	serviceWriters = 1000   // the default size of a batch of bbolt
)

// serviceSpan includes several rotations of revkv's log, and the collections that can affect p99.9.
var serviceSpan = span{least: 8 * time.Second, negligible: 0.0005}

// benchmarkServices reports the latencies of YCSB A at a fixed rate, in a directory. The control
// does nothing, so it shows what the timer, the scheduler and the machine add.
func benchmarkServices(b *testing.B) {
	for _, setup := range []struct {
		sync    syncPolicy
		engines []string
	}{
		{syncAlways, []string{"control", "kv", "pebble", "pebble-default", "bbolt"}}, // the others cannot keep up: see BenchmarkFilePut
		{syncNever, []string{"control", "kv", "kv-every", "pebble", "pebble-default", "bbolt", "buntdb", "badger"}},
	} {
		b.Run("sync="+string(setup.sync), func(b *testing.B) {
			each(b, setup.engines, func(b *testing.B, engine string) {
				benchmarkService(b, newService(b, engine, setup.sync))
			})
		})
	}
}

// A service answers a number of requests, and returns their latencies.
type service func(requests int) ([]time.Duration, error)

func newService(b *testing.B, engine string, sync syncPolicy) service {
	if engine == "control" {
		return func(n int) ([]time.Duration, error) {
			return serve(serviceRate, n, func(int) error { return nil })
		}
	}
	d := openDriver(b, engine, options{dir: b.TempDir(), sync: syncNever}, size(ycsbRecords))
	require.NoError(b, d.trial.finish())
	require.NoError(b, d.reopen(options{dir: d.options.dir, sync: sync, writers: serviceWriters}))
	w := coreWorkloads[0]
	return func(n int) ([]time.Duration, error) {
		requests := d.prepare(w, n)
		return serve(serviceRate, n, func(i int) error { return d.send(requests[i], w.latest) })
	}
}

func benchmarkService(b *testing.B, s service) {
	_, err := s(size(serviceRate / 2)) // warms up
	require.NoError(b, err)
	var steps [][]time.Duration
	measureWarm(b, serviceSpan, 1, serviceRate, func(requests int) func() error {
		return func() error {
			latencies, err := s(requests)
			steps = append(steps, latencies)
			return err
		}
	})
	all := slices.Concat(steps...)
	slices.Sort(all)
	b.ReportMetric(0, "ns/op")
	for unit, n := range map[string]int{"p50-ns": 2, "p99-ns": 100, "p99.9-ns": 1000, "p99.99-ns": 10_000} {
		b.ReportMetric(float64(exceededByOneIn(n, all)), unit)
	}
}

// A closed loop would report one slow request.
func TestStallCountsForEveryRequestThatWasDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, stall = 1000, 100 * time.Millisecond
		resumed := time.Now().Add(stall)
		latencies, err := serve(rate, rate, func(int) error {
			time.Sleep(time.Until(resumed))
			return nil
		})
		require.NoError(t, err)
		slices.Sort(latencies)
		assert.Zero(t, exceededByOneIn(2, latencies))
		assert.Equal(t, 90*time.Millisecond, exceededByOneIn(100, latencies))
		assert.Equal(t, stall, exceededByOneIn(10_000, latencies))

		_, err = serve(rate, rate, func(int) error { return errNotFound })
		assert.ErrorIs(t, err, errNotFound)
	})
}
