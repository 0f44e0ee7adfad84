package ctxsync

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
)

// A Latch is a lock for critical sections in memory. Nearly all of them take microseconds, and for
// these it is a sync.Mutex. A goroutine that needs the latch for long announces that with LockLong.
// Only such a hold is long enough to matter to a context, and only then do waiters watch theirs.
type Latch struct {
	long atomic.Pointer[chan struct{}] // closed when the announced hold ends; nil if there is none
	_    [cacheLine]byte               // lets Wait read long without disturbing holders (BenchmarkWatch)

	mu       sync.Mutex
	heldLong bool         // guarded by mu
	sleepers atomic.Int32 // calls of LockContext that may be blocked on mu

	_ [cacheLine]byte // keeps goroutines that spin on mu off what the holder changes (BenchmarkUpdate)
}

const cacheLine = 64

// Lock locks l, however long that takes.
func (l *Latch) Lock() { l.mu.Lock() }

// TryLock locks l if it is free, and reports whether it was.
func (l *Latch) TryLock() bool { return l.mu.TryLock() }

// LockContext locks l, or returns the error of ctx if that is done during a long hold.
func (l *Latch) LockContext(ctx context.Context) error {
	if l.mu.TryLock() {
		return nil
	}
	for {
		// Either this goroutine sees the announcement, or LockLong sees this sleeper.
		l.sleepers.Add(1)
		if !l.IsHeldLong() {
			l.mu.Lock()
			l.sleepers.Add(-1)
			return nil
		}
		l.sleepers.Add(-1)
		if err := l.Wait(ctx); err != nil {
			return err
		}
	}
}

// LockLong is LockContext for a long hold.
func (l *Latch) LockLong(ctx context.Context) error {
	ended := make(chan struct{})
	for !l.long.CompareAndSwap(nil, &ended) {
		if err := l.Wait(ctx); err != nil {
			return err
		}
	}
	for l.sleepers.Load() > 0 { // they cannot leave, so they go first
		runtime.Gosched()
	}
	l.mu.Lock()
	l.heldLong = true
	return nil
}

// Unlock unlocks l.
func (l *Latch) Unlock() {
	if l.heldLong {
		l.endLong()
	}
	l.mu.Unlock()
}

func (l *Latch) endLong() {
	l.heldLong = false
	close(*l.long.Swap(nil))
}

// Unlocked calls f with l unlocked. When f returns or panics, l is held as it was before.
func (l *Latch) Unlocked(f func() error) error {
	if l.heldLong {
		defer l.LockLong(context.Background())
	} else {
		defer l.Lock()
	}
	l.Unlock()
	return f()
}

// IsHeldLong reports whether a long hold is in progress or about to begin.
func (l *Latch) IsHeldLong() bool { return l.long.Load() != nil }

// Wait waits for the end of the long hold in progress, if there is one, or until ctx is done.
func (l *Latch) Wait(ctx context.Context) error {
	ended := l.long.Load()
	if ended == nil {
		return nil
	}
	select {
	case <-*ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
