package proxy

import (
	"bytes"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Direction is one half of a connection.
type Direction int

const (
	Requests  Direction = iota // from the side that has connected
	Responses                  // to that side
)

const (
	chunkSize = 64 << 10
	maxChunks = 1024 // in transit in one direction of a connection; then the sender blocks

	// maxPipeChunks is larger, because a sender that blocks with a mutex stops the clock of a bubble.
	maxPipeChunks = 1 << 14
)

// A Relay copies the traffic of connections. Like TCP, it never delivers traffic that follows a
// lost part. The zero value is ready for use, and its methods are safe for concurrent use.
type Relay struct {
	// EditRequests and EditResponses, if not nil, replace each chunk of traffic before its delivery.
	// Set them before the first connection.
	EditRequests, EditResponses func([]byte) []byte

	mu       sync.Mutex // guards the fields below
	delay    time.Duration
	released [2]chan struct{} // by Direction; nil unless the traffic is held
	conns    []*connection
	closed   bool
}

type connection struct {
	open  context.Context // done when the connection must close
	sever context.CancelFunc
	muted atomic.Bool
}

// Pipe returns a connection that leads to far. It uses no port, so it works in a synctest bubble.
// When either side closes, the other one is closed after the traffic in transit.
func (r *Relay) Pipe(far net.Conn) net.Conn {
	client, near := net.Pipe()
	c := r.add()
	go func() {
		defer r.remove(c)
		defer near.Close()
		defer far.Close()
		r.relay(c, near, far, maxPipeChunks)
	}()
	return client
}

// Latency returns the last argument of Delay.
func (r *Relay) Latency() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.delay
}

// Delay sets the latency of each direction.
func (r *Relay) Delay(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.delay = d
}

// Hold holds back traffic until Release or Sever, as a partition does.
func (r *Relay) Hold(directions ...Direction) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range directions {
		if r.released[d] == nil {
			r.released[d] = make(chan struct{})
		}
	}
}

// Release delivers the held traffic, and stops holding.
func (r *Relay) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for d, released := range r.released {
		if released != nil {
			close(released)
			r.released[d] = nil
		}
	}
}

// Sever closes the connections and loses their traffic in transit. New connections are not held.
func (r *Relay) Sever() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		c.sever()
	}
	r.released = [2]chan struct{}{}
}

// Mute makes the current connections lose all further traffic, without closing them.
func (r *Relay) Mute() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		c.muted.Store(true)
	}
}

// close severs the current connections and all later ones.
func (r *Relay) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.Sever()
}

func (r *Relay) add() *connection {
	c := new(connection)
	c.open, c.sever = context.WithCancel(context.Background())
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		c.sever()
	}
	r.conns = append(r.conns, c)
	return c
}

func (r *Relay) remove(c *connection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns = slices.DeleteFunc(r.conns, func(other *connection) bool { return other == c })
}

// relay copies traffic until one side closes the connection, or it is severed.
func (r *Relay) relay(c *connection, near, far net.Conn, capacity int) {
	oneWay := func(from, to net.Conn, d Direction, edit func([]byte) []byte) {
		defer c.sever()
		chunks := make(chan chunk, capacity)
		go r.receive(c.open, from, chunks)
		r.send(c, to, chunks, d, edit)
	}
	go oneWay(near, far, Requests, r.EditRequests)
	go oneWay(far, near, Responses, r.EditResponses)
	<-c.open.Done()
}

// A chunk is traffic in transit.
type chunk struct {
	data []byte
	due  time.Time
}

func (r *Relay) receive(ctx context.Context, from net.Conn, chunks chan<- chunk) {
	defer close(chunks)
	for buffer := make([]byte, chunkSize); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		due := time.Now().Add(r.Latency())
		select {
		case chunks <- chunk{bytes.Clone(buffer[:n]), due}:
		case <-ctx.Done():
			return
		}
	}
}

func (r *Relay) send(c *connection, to net.Conn, chunks <-chan chunk, d Direction, edit func([]byte) []byte) {
	for next := range chunks {
		time.Sleep(time.Until(next.due))
		r.awaitRelease(c.open, d)
		if c.open.Err() != nil {
			return
		}
		if c.muted.Load() {
			continue
		}
		if edit != nil {
			next.data = edit(next.data)
		}
		// If that side has closed, the other direction ends the connection after its last chunk.
		_, _ = to.Write(next.data)
	}
}

func (r *Relay) awaitRelease(ctx context.Context, d Direction) {
	r.mu.Lock()
	released := r.released[d]
	r.mu.Unlock()
	if released == nil {
		return
	}
	select {
	case <-released:
	case <-ctx.Done():
	}
}
