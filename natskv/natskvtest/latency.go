package natskvtest

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A slowConn delays the traffic of the client's end of a connection. A direction has no goroutine
// and makes no copies until it has met a latency. From then on it uses its queue, to stay in order.
type slowConn struct {
	net.Conn
	latency  func() time.Duration
	finished <-chan struct{} // closed after the test, which must not wait for its traffic

	closed    chan struct{}
	closeOnce sync.Once

	requests       *queue
	delaysRequests atomic.Bool

	// Only Read uses these fields.
	responses *queue // nil until a response is delayed
	arrived   packet // the unread rest
}

func newSlowConn(conn net.Conn, latency func() time.Duration, finished <-chan struct{}) *slowConn {
	return &slowConn{Conn: conn, latency: latency, finished: finished, closed: make(chan struct{}), requests: newQueue()}
}

func (c *slowConn) Read(p []byte) (int, error) {
	if c.responses == nil {
		n, err := c.Conn.Read(p)
		if c.isClosed() {
			return 0, io.EOF
		}
		if err != nil || c.latency() <= 0 {
			return n, err
		}
		c.responses = newQueue()
		c.responses.push(c.packet(p[:n], nil))
		go c.receive(c.responses)
	}
	if len(c.arrived.data) == 0 && c.arrived.err == nil {
		c.arrived = c.responses.pop(c.closed)
	}
	n := copy(p, c.arrived.data)
	c.arrived.data = c.arrived.data[n:]
	return n, c.arrived.err
}

// receive reads ahead of the client, so that the latency does not limit the throughput.
func (c *slowConn) receive(responses *queue) {
	const bufferSize = 32 << 10
	buffer := make([]byte, bufferSize)
	for {
		n, err := c.Conn.Read(buffer)
		responses.push(c.packet(buffer[:n], err))
		if err != nil {
			return
		}
	}
}

// Write never sleeps, because the client holds its mutex: see paceReconnects.
func (c *slowConn) Write(p []byte) (int, error) {
	if !c.delaysRequests.Load() && c.latency() <= 0 {
		return c.Conn.Write(p)
	}
	if c.isClosed() {
		return 0, io.ErrClosedPipe
	}
	c.requests.push(c.packet(p, nil))
	if !c.delaysRequests.Swap(true) {
		go c.send()
	}
	return len(p), nil
}

// send passes requests to the server when they are due, and closes the connection after the last.
func (c *slowConn) send() {
	defer c.Conn.Close()
	for {
		request := c.requests.pop(c.finished)
		if request.err != nil {
			return
		}
		_, _ = c.Conn.Write(request.data) // the reader notices a closed connection
	}
}

// Close stops the client's reads at once. As with TCP, the requests in flight still arrive.
func (c *slowConn) Close() error {
	c.closeOnce.Do(func() { close(c.closed) })
	if !c.delaysRequests.Load() {
		return c.Conn.Close()
	}
	c.requests.push(packet{err: io.EOF})
	return c.Conn.SetReadDeadline(time.Now())
}

func (c *slowConn) isClosed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

func (c *slowConn) packet(data []byte, err error) packet {
	return packet{data: bytes.Clone(data), err: err, due: time.Now().Add(c.latency())}
}

// A packet is data in flight, or the error after the last data.
type packet struct {
	data []byte
	err  error
	due  time.Time
}

// A queue holds the packets in flight in one direction. It has no limit, and one reader.
type queue struct {
	pushed chan struct{} // wakes the reader

	mu      sync.Mutex
	packets []packet
}

func newQueue() *queue { return &queue{pushed: make(chan struct{}, 1)} }

func (q *queue) push(p packet) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.packets = append(q.packets, p)
	select {
	case q.pushed <- struct{}{}:
	default:
	}
}

// pop returns the oldest packet when it is due, or one with io.EOF if stop is closed earlier.
func (q *queue) pop(stop <-chan struct{}) packet {
	p, ok := q.take()
	for !ok {
		select {
		case <-q.pushed:
			p, ok = q.take()
		case <-stop:
			return packet{err: io.EOF}
		}
	}
	select {
	case <-time.After(time.Until(p.due)):
		return p
	case <-stop:
		return packet{err: io.EOF}
	}
}

func (q *queue) take() (p packet, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.packets) == 0 {
		return packet{}, false
	}
	p = q.packets[0]
	q.packets[0] = packet{} // frees the data
	q.packets = q.packets[1:]
	return p, true
}
