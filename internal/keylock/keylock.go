// Package keylock provides one first-in, first-out lock for each key. A key takes memory only
// while it is locked.
package keylock

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/revkv/kv/internal/shrink"
)

// Errors of [Table.Lock].
var (
	ErrTimeout = errors.New("keylock: timeout")
	ErrClosed  = errors.New("keylock: closed")
)

// A Table holds the locks of keys. The zero Table is ready for use.
type Table struct {
	mu     sync.Mutex
	locks  map[string]*lock
	peak   shrink.Peak // of locks
	closed bool
}

type lock struct {
	held   chan struct{} // full while the key is locked
	closed chan struct{} // closed with the table
	users  int           // the holder and the waiters; guarded by Table.mu
}

// Lock locks a key, and returns the function that unlocks it. It stops waiting when ctx is done,
// after the timeout, and when the table is closed.
func (t *Table) Lock(ctx context.Context, key string, timeout time.Duration) (unlock func(), err error) {
	l := t.join(key)
	if l == nil {
		return nil, ErrClosed
	}
	if err := l.acquire(ctx, timeout); err != nil {
		t.leave(key, l)
		return nil, err
	}
	return func() {
		<-l.held
		t.leave(key, l)
	}, nil
}

// Close makes waiting and later calls of Lock return ErrClosed.
func (t *Table) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.locks {
		close(l.closed)
	}
	t.locks = nil
	t.closed = true
}

// join registers a user of a key and returns the key's lock, or nil if the table is closed.
func (t *Table) join(key string) *lock {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil
	}
	if t.locks == nil {
		t.locks = map[string]*lock{}
	}
	l := t.locks[key]
	if l == nil {
		l = &lock{held: make(chan struct{}, 1), closed: make(chan struct{})}
		t.locks[key] = l
	}
	l.users++
	return l
}

func (t *Table) leave(key string, l *lock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l.users--
	if l.users == 0 {
		delete(t.locks, key)
		t.locks = shrink.Map(t.locks, &t.peak)
	}
}

func (l *lock) acquire(ctx context.Context, timeout time.Duration) error {
	select {
	case l.held <- struct{}{}: // without the cost of a timer
		return nil
	default:
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case l.held <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-l.closed:
		return ErrClosed
	case <-timer.C:
		return ErrTimeout
	}
}
