package bench

import (
	"sync"
	"sync/atomic"
	"time"
)

// serve sends requests at a fixed rate per second, each on its own goroutine, and returns their
// latencies. A latency counts from when the request was due, so an engine that stalls or falls
// behind is charged for its backlog.
func serve(rate, requests int, send func(i int) error) ([]time.Duration, error) {
	latencies := make([]time.Duration, requests)
	var failure atomic.Pointer[error]
	var all sync.WaitGroup
	start := time.Now()
	for i := range requests {
		due := start.Add(time.Duration(i) * time.Second / time.Duration(rate))
		time.Sleep(time.Until(due))
		all.Go(func() {
			if err := send(i); err != nil {
				failure.Store(new(err))
			}
			latencies[i] = time.Since(due)
		})
	}
	all.Wait()
	if err := failure.Load(); err != nil {
		return nil, *err
	}
	return latencies, nil
}

// exceededByOneIn returns the latency that one in n requests exceeds: p99 for 100.
func exceededByOneIn(n int, sorted []time.Duration) time.Duration {
	return sorted[len(sorted)-1-len(sorted)/n]
}
