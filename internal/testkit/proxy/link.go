// Package proxy relays connections, and can delay, hold or lose their traffic. A [Link] does so for
// a TCP port, and a [Relay] for connections within the process. Only tests and their programs
// import this package.
package proxy

import (
	"net"
	"sync/atomic"
	"testing"
)

// A Link is a TCP proxy on the loopback interface. Its address stays valid while a server restarts.
// The port of the server does not, because another process can take it meanwhile.
type Link struct {
	Relay

	listener net.Listener
	target   func() string // the address to relay to; empty while there is none
}

// Listen returns a link that calls target for each new connection, and closes the connection if the
// address is empty. The caller closes the link.
func Listen(target func() string) (*Link, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	l := &Link{listener: listener, target: target}
	go l.accept()
	return l, nil
}

// Address returns the host and the port of the link.
func (l *Link) Address() string { return l.listener.Addr().String() }

// URL returns the address of the link for a NATS client.
func (l *Link) URL() string { return "nats://" + l.Address() }

// Close closes the connections and stops listening.
func (l *Link) Close() {
	_ = l.listener.Close() // it fails only the second time
	l.close()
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

func (l *Link) connect(near net.Conn) {
	c := l.add() // before the target is read, so that no connection to an old target escapes Sever
	defer l.remove(c)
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
	l.relay(c, near, far, maxChunks)
}

// A Switch is a link whose target a test sets.
type Switch struct {
	*Link

	address atomic.Value // the target, a string
}

// NewSwitch returns a switch without a target. It is closed after the test.
func NewSwitch(t testing.TB) *Switch {
	t.Helper()
	s := new(Switch)
	s.Forward("")
	link, err := Listen(s.Target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(link.Close)
	s.Link = link
	return s
}

// Target returns the address to which new connections lead, or "".
func (s *Switch) Target() string { return s.address.Load().(string) }

// Forward leads new connections to an address, or closes them if it is empty.
func (s *Switch) Forward(address string) { s.address.Store(address) }

// Cut closes the current connections, and new ones until the next Forward.
func (s *Switch) Cut() {
	s.Forward("")
	s.Sever()
}
