package loading

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// The size of a batch, whose writes share one fsync. Its last value may exceed maxBatchBytes.
const (
	maxBatchWrites = 1000
	maxBatchBytes  = 1 << 20
)

// A batch groups writes for [backend.Bucket.WriteAll]. Their order within a batch is undefined, so
// a second write to a key starts a new batch.
type batch struct {
	write  func([]backend.Write) error // does not keep the slice
	writes []backend.Write
	keys   map[string]bool
	bytes  int
}

// add adds a write, and first flushes the batch if necessary.
func (b *batch) add(w backend.Write) error {
	if b.keys[w.Key] || len(b.writes) == maxBatchWrites || b.bytes > maxBatchBytes {
		if err := b.flush(); err != nil {
			return err
		}
	}
	if b.keys == nil {
		b.keys = map[string]bool{}
	}
	b.writes = append(b.writes, w)
	b.keys[w.Key] = true
	b.bytes += len(w.Value)
	return nil
}

// flush writes the batch and empties it.
func (b *batch) flush() error {
	err := b.write(b.writes)
	clear(b.writes)
	clear(b.keys)
	b.writes = b.writes[:0]
	b.bytes = 0
	return err
}

// inParallel calls f with each index below n, concurrently. A goroutine for each call would spend
// most of its time growing its stack (BenchmarkLoadOfEdits).
func inParallel(n int, f func(i int)) {
	const inFlight = 128
	var taken atomic.Int64
	next := func() int { return int(taken.Add(1) - 1) }
	var workers sync.WaitGroup
	for range min(n, inFlight) {
		workers.Go(func() {
			for i := next(); i < n; i = next() {
				f(i)
			}
		})
	}
	workers.Wait()
}

// growStack gives a new goroutine the stack that a request needs. Growing it now copies a few frames
// once, instead of the client's frames several times (BenchmarkLoadOnServer).
//
//go:noinline
func growStack() {
	const requestStack = 5 << 10 // the runtime rounds up to 8 KiB
	var frame [requestStack]byte
	runtime.KeepAlive(&frame)
}
