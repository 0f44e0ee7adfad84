package bench

import (
	"math"
	"runtime"
	"time"
)

// A short measurement after a forced garbage collection ends before the next one, and so omits the
// cost of an engine's heap. This file sizes a measurement so that it covers whole cycles.

// A cost is what an operation takes on average.
type cost struct{ seconds, bytes float64 }

// A span limits the duration of a measurement.
type span struct {
	least time.Duration
	// longestCycle is the longest interval between collections that is worth waiting for.
	longestCycle time.Duration
}

// operations returns the least number of operations that fills the span and ends with a collection.
// A cycle allocates headroom bytes.
func (s span) operations(c cost, headroom uint64) int {
	ops := s.least.Seconds() / c.seconds
	perCycle := float64(headroom) / c.bytes // infinite without allocations
	if perCycle*c.seconds <= s.longestCycle.Seconds() {
		ops = math.Ceil(ops/perCycle) * perCycle
	}
	return int(math.Ceil(ops))
}

// beginCycle collects garbage, and returns how many bytes are allocated until the next collection ends.
func beginCycle() (headroom uint64) {
	runtime.GC()
	m := memStats()
	return max(m.NextGC, m.HeapAlloc+1) - m.HeapAlloc
}

func memStats() (m runtime.MemStats) {
	runtime.ReadMemStats(&m)
	return m
}
