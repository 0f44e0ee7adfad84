package keylock

import "time"

// A waiter is a call of Acquire that has found its key locked.
type waiter struct {
	arrived time.Duration // after Lock.began
	timeout time.Duration
	woken   chan struct{} // buffered; receives when the result is set

	message any
	err     error

	queue      *queue // nil unless it is in one
	prev, next *waiter
}

// A queue is a list of waiters. Unlike container/list, it allocates nothing.
type queue struct {
	first, last *waiter
	len         int
}

func (q *queue) contains(w *waiter) bool { return w.queue == q }

// add appends a waiter that is in no queue.
func (q *queue) add(w *waiter) {
	w.queue = q
	w.prev = q.last
	if q.last == nil {
		q.first = w
	} else {
		q.last.next = w
	}
	q.last = w
	q.len++
}

// remove removes a waiter that is in q.
func (q *queue) remove(w *waiter) {
	if w.prev == nil {
		q.first = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		q.last = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.queue = nil
	w.prev = nil
	w.next = nil
	q.len--
}
