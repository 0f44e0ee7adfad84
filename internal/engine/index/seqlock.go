package index

import (
	"runtime"
	"sync/atomic"
)

// A seqlock lets lock-free readers detect a concurrent change: its counter is odd during one.
// Writers hold the lock.
type seqlock struct{ counter atomic.Uint64 }

func (s *seqlock) begin() { s.counter.Add(1) }
func (s *seqlock) end()   { s.counter.Add(1) }

// read returns the argument for unchanged.
func (s *seqlock) read() uint64 { return s.counter.Load() }

// unchanged reports whether no change was in progress at any time since read.
func (s *seqlock) unchanged(read uint64) bool { return read%2 == 0 && s.counter.Load() == read }

// await returns when the change that is in progress, if any, has ended. That must involve no I/O.
func (s *seqlock) await() {
	for read := s.read(); read%2 == 1 && s.read() == read; {
		runtime.Gosched()
	}
}
