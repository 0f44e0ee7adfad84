package broker

import (
	"net"
	"sync/atomic"
	"time"
)

// A pipe is the client's end of an in-process connection. Unlike net.Pipe it is buffered, which
// halves the latency of a request.
type pipe struct {
	in, out  *buffer
	rejected atomic.Bool // the broker has closed it before it accepted a CONNECT
}

func (p *pipe) Read(b []byte) (int, error) { return p.in.Read(b) }

// Write drops b without an error if the client was rejected and has yet to read why.
// The Go client writes CONNECT and PING separately, and would otherwise report a failed PING in
// place of the rejection of its credentials.
func (p *pipe) Write(b []byte) (int, error) {
	n, err := p.out.Write(b)
	if err != nil && p.rejected.Load() && p.in.hasUnread() {
		return len(b), nil
	}
	return n, err
}

func (p *pipe) Close() error {
	p.in.close()
	p.out.close()
	return nil
}

func (p *pipe) LocalAddr() net.Addr  { return &net.UnixAddr{Net: "pipe", Name: "pipe"} }
func (p *pipe) RemoteAddr() net.Addr { return p.LocalAddr() }

func (p *pipe) SetDeadline(t time.Time) error { return p.SetReadDeadline(t) }

func (p *pipe) SetReadDeadline(t time.Time) error {
	p.in.setDeadline(t)
	return nil
}

// SetWriteDeadline does nothing: the broker never stops reading for long.
func (p *pipe) SetWriteDeadline(time.Time) error { return nil }

const (
	throttlePending = maxPending / 8
	throttleTimeout = 100 * time.Millisecond
)

// Throttle waits briefly if the output of an in-process client is piling up. A sender that has no
// flow control calls it between messages.
//
// A writer in the same process can produce messages faster than the client's read loop parses them,
// and would make a healthy client look like a slow consumer. Clients on a network, and clients
// that have stopped reading, do not delay the sender.
func (b *Broker) Throttle() {
	if b.congested.Load() == nil {
		return
	}
	if c := b.congested.Swap(nil); c != nil {
		c.out.awaitDrain(throttlePending, throttleTimeout)
	}
}
