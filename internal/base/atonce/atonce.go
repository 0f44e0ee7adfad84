// Package atonce runs independent calls concurrently, with bounded parallelism.
package atonce

import (
	"sync"
	"sync/atomic"
)

// limit bounds the number of descriptors and threads in use.
const limit = 10

// Do is for calls that wait for the disk. It calls do for each number below n, up to 10 calls at a time, and waits for all of them.
// Concurrent syncs share the journal commits of the file system, so many take little longer than
// one.
func Do(n int, do func(i int)) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
			do(i)
		}
	}
	var others sync.WaitGroup
	defer others.Wait()
	for range min(n, limit) - 1 {
		others.Go(work)
	}
	work() // a single call needs no goroutine (BenchmarkNeighbour)
}
