// Package ctxsync provides locks whose waiters leave when their context is done.
//
// The zero value of each lock is unlocked. Waiters block on channels, so the fake clock of
// testing/synctest advances while they wait. No channel outlives its wait, so a lock can be used
// in several bubbles.
package ctxsync

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// A Mutex is a first-in, first-out lock for critical sections that perform I/O.
type Mutex struct {
	mu      sync.Mutex
	locked  bool
	waiters list.List // of chan struct{}; Unlock passes the lock on by closing the first one
}

// Lock locks m, however long that takes.
func (m *Mutex) Lock() {
	_ = m.LockContext(context.Background()) // this context is never done
}

// TryLock locks m if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	free := !m.locked
	m.locked = true
	return free
}

// Wait waits for the present holder and waiters of m, or until ctx is done.
func (m *Mutex) Wait(ctx context.Context) error {
	if err := m.LockContext(ctx); err != nil {
		return err
	}
	m.Unlock()
	return nil
}

// LockContext locks m, or returns the error of ctx if that is done while m is held by another
// goroutine.
func (m *Mutex) LockContext(ctx context.Context) error {
	m.mu.Lock()
	if !m.locked {
		m.locked = true
		m.mu.Unlock()
		return nil
	}
	granted := make(chan struct{})
	waiter := m.waiters.PushBack(granted)
	m.mu.Unlock()

	select {
	case <-granted:
		return nil
	case <-ctx.Done():
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-granted: // at the same moment
		m.passOn()
	default:
		m.waiters.Remove(waiter)
	}
	return ctx.Err()
}

// Unlock unlocks m. Any goroutine may call it.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.passOn()
}

func (m *Mutex) passOn() {
	first := m.waiters.Front()
	if first == nil {
		m.locked = false
		return
	}
	close(m.waiters.Remove(first).(chan struct{}))
}

// Detach locks m, and then is [Detach] for a call of f that unlocks m. However many callers leave,
// at most one goroutine remains.
func (m *Mutex) Detach(ctx context.Context, f func() error) error {
	if err := m.LockContext(ctx); err != nil {
		return err
	}
	return Detach(ctx, func() error {
		defer m.Unlock()
		return f()
	})
}

// detachDelay is how long Detach waits before it watches the context. A context creates its channel
// on first use, and if that happens in a synctest bubble, cancelling it outside is a fatal error.
// With the delay, only a call that really waits has that effect.
const detachDelay = time.Millisecond

// Detach calls f and returns its error. If ctx is done first, Detach returns the error of ctx, and
// f continues in the background. It is for work that is harmless to finish without a caller, such
// as a load or an fsync. A panic of f reaches the caller if it is still waiting.
func Detach(ctx context.Context, f func() error) error {
	if ctx == context.Background() {
		return f()
	}

	type outcome struct {
		err      error
		panicked any
	}
	finished := make(chan outcome)
	abandoned := make(chan struct{})
	go func() {
		var o outcome
		defer func() {
			o.panicked = recover()
			select {
			case finished <- o:
			case <-abandoned:
				if o.panicked != nil {
					panic(o.panicked)
				}
			}
		}()
		o.err = f()
	}()

	delay := time.NewTimer(detachDelay)
	defer delay.Stop()
	var done <-chan struct{}
	for {
		select {
		case o := <-finished:
			if o.panicked != nil {
				panic(o.panicked)
			}
			return o.err
		case <-delay.C:
			done = ctx.Done()
		case <-done:
			close(abandoned)
			return ctx.Err()
		}
	}
}
