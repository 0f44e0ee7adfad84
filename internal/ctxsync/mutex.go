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

// Detach calls f with m locked, and returns its error. If ctx is done first, Detach returns the
// error of ctx at once, and a call of f that has begun continues in the background. It is for work
// that is harmless to finish without a caller, such as a load or an fsync. However many callers
// leave, at most one goroutine remains.
//
// A panic of f reaches the caller if it is still waiting.
func (m *Mutex) Detach(ctx context.Context, f func() error) error {
	if err := m.LockContext(ctx); err != nil {
		return err
	}
	if ctx.Done() == nil {
		defer m.Unlock()
		return f()
	}

	type outcome struct {
		err      error
		panicked any
	}
	finished := make(chan outcome)
	go func() {
		var o outcome
		defer func() {
			o.panicked = recover()
			m.Unlock()
			select {
			case finished <- o:
			case <-ctx.Done():
				if o.panicked != nil {
					panic(o.panicked)
				}
			}
		}()
		o.err = f()
	}()

	select {
	case o := <-finished:
		if o.panicked != nil {
			panic(o.panicked)
		}
		return o.err
	case <-ctx.Done():
		return ctx.Err()
	}
}
