package bench

import (
	"runtime"
	"time"
)

// A span says how long a measurement runs. It starts after a forced garbage collection, so a short
// one would omit the cost of an engine's heap. It therefore runs until a collection ends by itself.
type span struct {
	least time.Duration
	// negligible is the share of the time below which collections are not worth waiting for.
	negligible float64
}

// progress describes a measurement after one of its steps.
type progress struct {
	elapsed    time.Duration
	collection time.Duration // of the garbage collection that was forced at the start
	allocated  uint64        // bytes since the start
	cycle      uint64        // bytes between collections
	remaining  uint64        // bytes until the next collection ends
	collected  bool          // a collection has ended during the last step, which was not the first
}

// update records the state of the heap after a step, given that before the first and the last step.
// It returns that state.
func (p *progress) update(first, last *runtime.MemStats) *runtime.MemStats {
	now := memStats()
	p.allocated = now.TotalAlloc - first.TotalAlloc
	p.remaining = headroom(now)
	p.collected = last != first && now.NumGC > last.NumGC
	return now
}

// nextStep returns how long to continue, or 0. Steps are as long as they can be without passing a
// collection by much, because all goroutines stop between them.
func (s span) nextStep(p progress) time.Duration {
	const stepDivisor = 8
	shortest := s.least / stepDivisor
	if p.elapsed < s.least-shortest {
		return max(shortest, (s.least-p.elapsed)/2)
	}
	perByte := float64(p.elapsed) / float64(max(p.allocated, 1))
	if p.collected || float64(p.collection) < s.negligible*perByte*float64(p.cycle) {
		return 0
	}
	return max(shortest, time.Duration(perByte*float64(p.remaining)/2))
}

// headroom returns how many bytes can be allocated until the next collection ends.
func headroom(m *runtime.MemStats) uint64 { return max(m.NextGC, m.HeapAlloc) - m.HeapAlloc }

func memStats() *runtime.MemStats {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return &m
}
