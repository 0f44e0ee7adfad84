package task

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// A command holds the keys of a bucket in memory, and the values that it reads become garbage. By
// default, that garbage would double the heap (bench/commands, BenchmarkRevertFrom). But a lower
// percentage multiplies the collections, which a small heap does not repay: an export of large values
// would take 1.7 times the CPU time to save 4 MB.
const (
	largeHeap    = 32 << 20 // live bytes
	eagerPercent = 40
)

// CollectEagerly keeps a large heap near the size of the keys, until restore is called.
func CollectEagerly() (restore func()) {
	c := new(collector)
	c.checkHeap()
	return c.stop
}

// A collector lowers the percentage of the garbage collector once the heap is large.
type collector struct {
	mu        sync.Mutex
	isStopped bool
	restore   func() // nil until the percentage is lowered
}

// checkHeap runs after each collection, until the heap is large.
func (c *collector) checkHeap() {
	c.mu.Lock()
	defer c.mu.Unlock()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	switch {
	case c.isStopped:
	case live[0].Value.Uint64() >= largeHeap:
		previous := debug.SetGCPercent(eagerPercent)
		c.restore = func() { debug.SetGCPercent(previous) }
	default:
		garbage := new(*byte) // objects without pointers can share an allocation, and so outlive a collection
		runtime.AddCleanup(garbage, (*collector).checkHeap, c)
	}
}

func (c *collector) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isStopped = true
	if c.restore != nil {
		c.restore()
	}
}

// LimitGarbage applies CollectEagerly until the end of the task, unless the user has configured the
// collector.
func (t *Task) LimitGarbage() {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	restore := CollectEagerly()
	t.AtEnd(func() error {
		restore()
		return nil
	})
}
