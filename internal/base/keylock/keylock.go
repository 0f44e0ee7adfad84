// Package keylock provides one first-in, first-out lock for each key. A key takes memory only
// while it is locked.
package keylock

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/revkv/kv/internal/base/shrink"
)

// Errors of [Table.Lock] and [Table.Acquire].
var (
	ErrTimeout = errors.New("keylock: timeout")
	ErrClosed  = errors.New("keylock: closed")
)

// A Table holds the locks of keys. The zero Table is ready for use.
type Table struct {
	mu     sync.Mutex
	locks  map[string]*Lock
	peak   shrink.Peak // of locks
	closed bool
}

// A Lock is the lock of one key. Only its holder calls its methods.
type Lock struct {
	// Countdown is for the holders. It is 0 if the key was unlocked, and otherwise as the previous
	// holder has left it.
	Countdown int

	table *Table
	key   string

	// Table.mu guards these. Waiters share one timer and are reused, and their times are offsets, for
	// which time.Since reads only the monotonic clock. That speeds up contended Edits (BenchmarkEdit).
	waiters queue
	timer   *time.Timer // while there are waiters, it fires by the deadline of the first
	began   time.Time   // when waiters last became non-empty
	holder  *waiter     // nil if the holder did not wait
	spares  queue       // the waiters of earlier holders, for reuse
}

// maxSpares limits what a lock keeps after a burst of waiters.
const maxSpares = 1024

// Lock is Acquire for a key whose lock is never passed. It returns the function that unlocks it.
func (t *Table) Lock(ctx context.Context, key string, timeout time.Duration) (unlock func(), err error) {
	l, _, err := t.Acquire(ctx, key, timeout)
	if err != nil {
		return nil, err
	}
	return l.Unlock, nil
}

// Acquire locks a key. The message is that of [Lock.Pass], or nil if the key was unlocked. Acquire
// stops waiting when ctx is done, when the table is closed, and after the timeout. The waiters of a
// key time out in order, so all should have the same timeout.
func (t *Table) Acquire(ctx context.Context, key string, timeout time.Duration) (l *Lock, message any, err error) {
	l, w := t.join(key, timeout)
	if l == nil {
		return nil, nil, ErrClosed
	}
	if w == nil {
		return l, nil, nil
	}
	l.wait(ctx, w)
	if w.err != nil {
		return nil, nil, w.err
	}
	return l, w.message, nil
}

// Key returns the key that is locked.
func (l *Lock) Key() string { return l.key }

// Unlock unlocks the key.
func (l *Lock) Unlock() {
	t := l.table
	t.mu.Lock()
	defer t.mu.Unlock()
	l.failOverdue() // so that all calls in a deadlock fail, whichever timer has fired first
	if w := l.waiters.first; w != nil {
		l.grant(w, nil)
		return
	}
	delete(t.locks, l.key)
	t.locks = shrink.Map(t.locks, &t.peak)
}

// HasWaiters reports whether a call is waiting for the lock.
func (l *Lock) HasWaiters() bool {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	return l.waiters.len > 0
}

// Pass makes the first waiter the holder, and gives it a message. If there is no waiter, Pass
// returns false, and the caller still holds the lock.
func (l *Lock) Pass(message any) bool {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	w := l.waiters.first
	if w == nil {
		return false
	}
	l.grant(w, message)
	return true
}

// Close makes waiting and later calls of Lock and Acquire return ErrClosed.
func (t *Table) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.locks {
		for w := l.waiters.first; w != nil; w = l.waiters.first {
			l.wake(w, nil, ErrClosed)
		}
	}
	t.locks = nil
	t.closed = true
}

// join returns the lock of a key, or nil if the table is closed. If the key was unlocked, the
// caller is the holder. Otherwise it is the waiter w.
func (t *Table) join(key string, timeout time.Duration) (l *Lock, w *waiter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, nil
	}
	if l = t.locks[key]; l != nil {
		return l, l.enqueue(timeout)
	}
	if t.locks == nil {
		t.locks = map[string]*Lock{}
	}
	l = &Lock{table: t, key: strings.Clone(key)} // it can outlast the call of its first holder
	t.locks[l.key] = l
	return l, nil
}

// enqueue adds a waiter. Table.mu is held.
func (l *Lock) enqueue(timeout time.Duration) *waiter {
	w := l.spares.first
	if w != nil {
		l.spares.remove(w)
	} else {
		w = &waiter{woken: make(chan struct{}, 1)}
	}
	if l.waiters.len == 0 {
		l.began = time.Now()
		l.timer = time.AfterFunc(timeout, l.expire)
	}
	w.arrived = time.Since(l.began)
	w.timeout = timeout
	l.waiters.add(w)
	return w
}

// expire is the function of the timer.
func (l *Lock) expire() {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	l.failOverdue()
	if w := l.waiters.first; w != nil {
		l.timer.Reset(l.timeLeft(w))
	}
}

// failOverdue fails the waiters whose deadline has come. Table.mu is held.
func (l *Lock) failOverdue() {
	for w := l.waiters.first; w != nil && l.timeLeft(w) <= 0; w = l.waiters.first {
		l.wake(w, nil, ErrTimeout)
	}
}

func (l *Lock) timeLeft(w *waiter) time.Duration {
	waited := time.Since(l.began) - w.arrived
	return w.timeout - waited
}

// wait returns when a waiter has its result. If it gets the lock while ctx ends, it has the lock.
func (l *Lock) wait(ctx context.Context, w *waiter) {
	if done := ctx.Done(); done != nil {
		select {
		case <-w.woken:
			return
		case <-done:
			l.cancel(w, ctx.Err())
		}
	}
	<-w.woken
}

// cancel fails a waiter, unless it has its result.
func (l *Lock) cancel(w *waiter, err error) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	if l.waiters.contains(w) {
		l.wake(w, nil, err)
	}
}

// grant makes a waiter the holder. The previous holder has read its result, so its waiter is free.
// Table.mu is held.
func (l *Lock) grant(w *waiter, message any) {
	if l.holder != nil && l.spares.len < maxSpares {
		l.holder.message = nil
		l.spares.add(l.holder)
	}
	l.holder = w
	l.wake(w, message, nil)
}

// wake gives a waiter its result. Table.mu is held.
func (l *Lock) wake(w *waiter, message any, err error) {
	l.waiters.remove(w)
	if l.waiters.len == 0 {
		l.timer.Stop()
	}
	w.message = message
	w.err = err
	w.woken <- struct{}{}
}
