package atonce

import (
	"iter"
	"runtime"
	"sync"
	"sync/atomic"
)

// maxWorkers bounds the memory that the workers of Compute take for their buffers.
const maxWorkers = 8

// Compute shares n tasks that need the processor among workers, and waits for all of them. Each
// worker ranges over the numbers of the tasks that it takes, and can reuse its memory for them.
//
// The caller is one worker. Up to helpers others join it, if the process has processors for them.
// They yield after each task, so they do not keep the program's other goroutines waiting.
func Compute(n, helpers int, worker func(tasks iter.Seq[int])) {
	var next atomic.Int64
	work := func(isHelper bool) {
		worker(func(yield func(int) bool) {
			for i := int(next.Add(1)) - 1; i < n && yield(i); i = int(next.Add(1)) - 1 {
				if isHelper {
					runtime.Gosched()
				}
			}
		})
	}
	var others sync.WaitGroup
	defer others.Wait()
	for range min(helpers, min(n, runtime.GOMAXPROCS(0), maxWorkers)-1) {
		others.Go(func() { work(true) })
	}
	work(false)
}
