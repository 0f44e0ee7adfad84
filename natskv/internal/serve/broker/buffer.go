package broker

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"time"
)

var errSlowConsumer = errors.New("slow consumer: the client does not read its messages fast enough")

// maxIdleBuffer is the largest capacity that a buffer of an idle client retains.
const maxIdleBuffer = 64 << 10

// A buffer is a byte queue with any number of writers and one reader.
type buffer struct {
	limit int // of unread bytes

	mu       sync.Mutex
	readable sync.Cond
	writable sync.Cond
	data     bytes.Buffer
	closed   bool
	stalled  bool      // awaitDrain has timed out since the last read
	deadline time.Time // of reads
	timer    *time.Timer
}

func newBuffer(limit int) *buffer {
	b := &buffer{limit: limit}
	b.readable.L = &b.mu
	b.writable.L = &b.mu
	return b
}

// add appends without blocking, and returns the number of unread bytes. If the buffer is over its
// limit, add closes it instead.
func (b *buffer) add(parts ...[]byte) (unread int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.closed && b.data.Len() > b.limit {
		b.closed = true
		return 0, errSlowConsumer
	}
	err = b.append(parts...)
	return b.data.Len(), err
}

// awaitDrain waits until at most size bytes are unread, or the timeout expires. After a timeout,
// later calls return at once until the reader reads again.
func (b *buffer) awaitDrain(size int, timeout time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stalled {
		return
	}
	expired := false
	timer := time.AfterFunc(timeout, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		expired = true
		b.writable.Broadcast()
	})
	defer timer.Stop()
	for b.data.Len() > size && !b.closed && !expired {
		b.writable.Wait()
	}
	b.stalled = expired
}

// Write appends p. It blocks while the buffer is over its limit.
func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.data.Len() > b.limit && !b.closed {
		b.writable.Wait()
	}
	if err := b.append(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (b *buffer) append(parts ...[]byte) error {
	if b.closed {
		return io.ErrClosedPipe
	}
	for _, p := range parts {
		b.data.Write(p)
	}
	b.readable.Signal()
	return nil
}

// Read blocks until data is available. Data written before close can still be read.
func (b *buffer) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.data.Len() == 0 {
		if b.closed {
			return 0, io.EOF
		}
		if !b.deadline.IsZero() && !time.Now().Before(b.deadline) {
			return 0, os.ErrDeadlineExceeded
		}
		b.readable.Wait()
	}
	n := copy(p, b.data.Next(len(p)))
	if b.data.Len() == 0 && b.data.Cap() > maxIdleBuffer {
		b.data = bytes.Buffer{}
	}
	b.stalled = false
	b.writable.Broadcast()
	return n, nil
}

func (b *buffer) hasUnread() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.data.Len() > 0
}

func (b *buffer) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.readable.Broadcast()
	b.writable.Broadcast()
}

// setDeadline sets the deadline of reads. The zero time means none.
func (b *buffer) setDeadline(t time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deadline = t
	if b.timer != nil {
		b.timer.Stop()
	}
	if !t.IsZero() {
		b.timer = time.AfterFunc(time.Until(t), b.wake)
	}
}

func (b *buffer) wake() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.readable.Broadcast()
}
