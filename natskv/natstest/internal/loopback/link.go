package loopback

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"
)

// A Direction is one half of a link.
type Direction int

const (
	Requests  Direction = iota // from the side that has connected
	Responses                  // to that side
)

const (
	chunkSize = 32 << 10
	maxChunks = 1024 // in transit in one direction of a connection; then the sender blocks
)

// A Link is a TCP proxy with a fixed address. Like TCP, it never loses a part of a connection's
// traffic without closing the connection.
type Link struct {
	listener net.Listener
	target   func() string // the address to relay to; empty while there is none

	mu       sync.Mutex // guards the fields below
	delay    time.Duration
	released [2]chan struct{} // by Direction; nil unless the traffic is held
	open     context.Context  // done when the current connections must close
	sever    context.CancelFunc
	closed   bool
}

func newLink(target func() string) (*Link, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	l := &Link{listener: listener, target: target}
	l.open, l.sever = context.WithCancel(context.Background())
	go l.accept()
	return l, nil
}

// URL returns the address of the link for a NATS client.
func (l *Link) URL() string { return "nats://" + l.listener.Addr().String() }

// Delay sets the latency of each direction.
func (l *Link) Delay(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delay = d
}

// Hold holds back traffic until Release or Sever, as a partition does.
func (l *Link) Hold(directions ...Direction) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range directions {
		if l.released[d] == nil {
			l.released[d] = make(chan struct{})
		}
	}
}

// Release delivers the held traffic, and stops holding.
func (l *Link) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for d, released := range l.released {
		if released != nil {
			close(released)
			l.released[d] = nil
		}
	}
}

// Sever closes the connections and loses their traffic in transit. New connections are not held.
func (l *Link) Sever() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sever()
	l.released = [2]chan struct{}{}
	if !l.closed {
		l.open, l.sever = context.WithCancel(context.Background())
	}
}

// Close closes the connections and stops listening.
func (l *Link) Close() {
	_ = l.listener.Close() // it fails only the second time
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.sever()
}

func (l *Link) accept() {
	for {
		near, err := l.listener.Accept()
		if err != nil {
			return
		}
		go l.connect(near)
	}
}

// connect relays a connection until one side closes it, or the link is severed.
func (l *Link) connect(near net.Conn) {
	defer near.Close()
	target := l.target()
	if target == "" {
		return
	}
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer far.Close()
	l.mu.Lock()
	ctx, cancel := context.WithCancel(l.open)
	l.mu.Unlock()
	defer cancel()
	relay := func(from, to net.Conn, d Direction) {
		defer cancel()
		chunks := make(chan chunk, maxChunks)
		go l.receive(ctx, from, chunks)
		l.send(ctx, to, chunks, d)
	}
	go relay(near, far, Requests)
	go relay(far, near, Responses)
	<-ctx.Done()
}

// A chunk is traffic in transit.
type chunk struct {
	data []byte
	due  time.Time
}

func (l *Link) receive(ctx context.Context, from net.Conn, chunks chan<- chunk) {
	defer close(chunks)
	for buffer := make([]byte, chunkSize); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		l.mu.Lock()
		due := time.Now().Add(l.delay)
		l.mu.Unlock()
		select {
		case chunks <- chunk{bytes.Clone(buffer[:n]), due}:
		case <-ctx.Done():
			return
		}
	}
}

func (l *Link) send(ctx context.Context, to net.Conn, chunks <-chan chunk, d Direction) {
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		l.mu.Lock()
		released := l.released[d]
		l.mu.Unlock()
		if released != nil {
			select {
			case <-released:
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return
		}
		if _, err := to.Write(c.data); err != nil {
			return
		}
	}
}
