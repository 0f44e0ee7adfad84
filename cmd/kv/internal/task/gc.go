package task

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// A command holds the keys of a bucket in memory, and the values that it reads become garbage. Two
// policies limit that garbage: PaceGC for a command that passes over a whole bucket, and
// CollectEagerly for one step that reads a backup, after which the previous setting returns.

// PaceGC limits the garbage until the end of the task, unless the user has configured the
// collector.
func (t *Task) PaceGC() {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		t.AtEnd(startPacer().stop)
	}
}

// By default, the garbage of the values lets the heap grow to twice the size of the keys. A low
// percentage throughout would cost many collections while the bucket grows. So the garbage may
// reach a fixed size, within two percentages of the live heap.
const (
	garbageSize  = 90 << 20
	minGCPercent = 40
	maxGCPercent = 100
)

func gcPercentFor(live uint64) int {
	return int(min(max(100*garbageSize/max(live, 1), minGCPercent), maxGCPercent))
}

// A pacer applies gcPercentFor after each collection.
type pacer struct {
	mu       sync.Mutex
	previous int // the percentage before the start
	stopped  bool
}

func startPacer() *pacer {
	p := &pacer{previous: debug.SetGCPercent(maxGCPercent)}
	p.adjust()
	return p
}

func (p *pacer) adjust() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(gcPercentFor(live[0].Value.Uint64()))
	garbage := new(*byte) // objects without pointers can share an allocation, and so outlive a collection
	runtime.AddCleanup(garbage, (*pacer).adjust, p)
}

func (p *pacer) stop() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	debug.SetGCPercent(p.previous)
	return nil
}

// CollectEagerly keeps the heap near the size of the keys. By default, the values that were
// compared would double it (BenchmarkRevertFrom). Listings of copies need the same.
func CollectEagerly() (restore func()) {
	const percent = 40
	previous := debug.SetGCPercent(percent)
	return func() { debug.SetGCPercent(previous) }
}
