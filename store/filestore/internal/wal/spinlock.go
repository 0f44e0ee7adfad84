package wal

import "sync"

// A spinLock is a sync.RWMutex whose waiters retry for a moment before they sleep.
//
// Every read and every append holds Log.mu, for less than a microsecond. A sync.RWMutex puts a
// writer to sleep as soon as it meets a reader, and all later readers with it. Waking them takes
// much longer than the critical section (BenchmarkYCSB in a directory, with 8 goroutines).
type spinLock struct{ sync.RWMutex }

// lockSpins is how often a waiter retries, which takes a few microseconds.
const lockSpins = 1000

func (l *spinLock) Lock() {
	for range lockSpins {
		if l.TryLock() {
			return
		}
	}
	l.RWMutex.Lock()
}

func (l *spinLock) RLock() {
	for range lockSpins {
		if l.TryRLock() {
			return
		}
	}
	l.RWMutex.RLock()
}
