package bench

import (
	"net"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	serviceRate        = 20_000 // requests per second
	serviceConnections = 256
	controlEngine      = "control"
)

// serviceSpan includes several rotations of revkv's log, and the collections that can affect p99.9.
var serviceSpan = span{least: 8 * time.Second, negligible: 0.0005}

// BenchmarkService reports the latencies of YCSB A at a fixed rate, over TCP to another process.
func BenchmarkService(b *testing.B) {
	for _, setup := range []struct {
		name    string
		keys    int
		sync    syncPolicy
		engines []string
	}{
		{"keys=50k/sync=never", 50_000, syncNever, []string{controlEngine, "kv", "pebble"}},
		// Other engines cannot keep up with fsyncs: see BenchmarkFilePut.
		{"keys=200k/sync=always", 200_000, syncAlways, []string{controlEngine, "kv", "pebble", "pebble-default", "bbolt"}},
		{"keys=200k/sync=never", 200_000, syncNever, []string{controlEngine, "kv", "kv-every", "pebble", "pebble-default", "bbolt", "buntdb", "badger"}},
		{"keys=1M/sync=never", 1_000_000, syncNever, []string{controlEngine, "kv", "pebble", "pebble-default"}},
	} {
		b.Run(setup.name, func(b *testing.B) {
			each(b, setup.engines, func(b *testing.B, engine string) {
				var latencies []time.Duration
				for b.Loop() {
					settings := serviceSettings{Engine: engine, Dir: b.TempDir(), Sync: setup.sync, Short: testing.Short()}
					latencies = append(latencies, measureService(b, settings, size(setup.keys), size(serviceRate/2))...)
				}
				reportPercentiles(b, latencies)
			})
		})
	}
}

func reportPercentiles(b *testing.B, latencies []time.Duration) {
	slices.Sort(latencies)
	b.ReportMetric(0, "ns/op")
	for unit, n := range map[string]int{"p50-ns": 2, "p99-ns": 100, "p99.9-ns": 1000, "p99.99-ns": 10_000} {
		b.ReportMetric(float64(exceededByOneIn(n, latencies)), unit)
	}
}

// measureService fills a directory, sends requests to its service, and verifies it. It returns the
// latencies after some requests of warm-up.
func measureService(tb testing.TB, s serviceSettings, keys, warmUp int) []time.Duration {
	d, err := newDriver(s.open, options{dir: s.Dir, sync: syncNever}, keys)
	require.NoError(tb, err)
	hasData := s.Engine != controlEngine
	if hasData {
		require.NoError(tb, d.trial.finish())
	}
	requests := d.prepare(coreWorkloads[0], size(drawnRequests))
	debug.FreeOSMemory()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection of the client would count as latency

	service := startService(tb, s)
	conns := make([]net.Conn, serviceConnections)
	for i := range conns {
		conns[i], err = net.Dial("tcp", service.address)
		require.NoError(tb, err)
		defer conns[i].Close()
	}
	latencies, err := sendAtRate(conns, serviceRate, func(i int, buffer []byte) []byte {
		if i >= 2*warmUp && service.hasEnough.Load() {
			return nil
		}
		return d.appendRequest(buffer, requests[i%len(requests)])
	})
	require.NoError(tb, err)
	require.NoError(tb, service.stop())
	if hasData {
		require.NoError(tb, d.reopen(d.options))
		require.NoError(tb, d.finish())
	}
	return latencies[warmUp:]
}

func (d *driver) appendRequest(buffer []byte, r request) []byte {
	record := int(r.record)
	if r.kind == readRequest {
		return append(append(buffer, getOperation), d.keys[record]...)
	}
	buffer = append(append(buffer, putOperation), d.keys[record]...)
	return append(buffer, d.data.value(record, uint32(r.version))...)
}

func TestServiceAnswersFromAnotherProcess(t *testing.T) {
	const keys, warmUp = 100, 300
	s := serviceSettings{Engine: "kv", Dir: t.TempDir(), Sync: syncNever, Short: true}
	require.GreaterOrEqual(t, len(measureService(t, s, keys, warmUp)), warmUp)
}

// stalled is an engine that reads nothing before a time, and then fails with an error or not.
type stalled struct {
	control
	until time.Time
	err   error
}

func (s stalled) get(string) ([]byte, error) {
	time.Sleep(time.Until(s.until))
	return make([]byte, valueSize), s.err
}

// A closed loop would report one slow request.
func TestStallCountsForEveryRequestThatWasDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, stall = 1000, 100 * time.Millisecond
		readForASecond := func(e engine) ([]time.Duration, error) {
			client, service := net.Pipe()
			go answer(e, service)
			return sendAtRate([]net.Conn{client}, rate, func(i int, buffer []byte) []byte {
				if i == rate {
					return nil
				}
				return append(append(buffer, getOperation), recordKey(i)...)
			})
		}
		latencies, err := readForASecond(stalled{until: time.Now().Add(stall)})
		require.NoError(t, err)
		slices.Sort(latencies)
		assert.Zero(t, exceededByOneIn(2, latencies))
		assert.Equal(t, 90*time.Millisecond, exceededByOneIn(100, latencies))
		assert.Equal(t, stall, exceededByOneIn(10_000, latencies))

		_, err = readForASecond(stalled{err: errNotFound})
		assert.Error(t, err)
	})
}
