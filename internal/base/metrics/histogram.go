package metrics

import (
	"slices"
	"sync/atomic"
	"time"
)

// bounds reach from the fsync of a fast SSD to the election of a leader.
var bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second,
	10 * time.Second,
}

// A Histogram counts durations. The zero value is empty. It is safe for concurrent use.
type Histogram struct {
	counts [len(bounds) + 1]atomic.Uint64 // not cumulative; the last is for longer durations
	sum    atomic.Int64
}

// Observe adds a duration.
func (h *Histogram) Observe(d time.Duration) {
	i, _ := slices.BinarySearch(bounds[:], d)
	h.sum.Add(int64(d))
	h.counts[i].Add(1)
}

// A Snapshot is the state of a [Histogram], with the fields of kv.Histogram.
type Snapshot struct {
	Count  uint64
	Sum    time.Duration
	Bounds []time.Duration
	Counts []uint64
}

// Snapshot returns the cumulative counts. They agree with Count even during calls of Observe, whose
// durations Sum may already include.
func (h *Histogram) Snapshot() Snapshot {
	s := Snapshot{Bounds: slices.Clone(bounds[:]), Counts: make([]uint64, len(bounds))}
	for i := range bounds {
		s.Count += h.counts[i].Load()
		s.Counts[i] = s.Count
	}
	s.Count += h.counts[len(bounds)].Load()
	s.Sum = time.Duration(h.sum.Load())
	return s
}
