package broker

import (
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A client that exceeds one of these limits is a slow consumer, and is disconnected. They are the
// defaults of max_pending and write_deadline in nats-server.
const (
	maxPending   = 64 << 20 // bytes in the output buffer
	writeTimeout = 10 * time.Second
)

var crlf = []byte("\r\n")

// A Conn is the connection of a client.
type Conn struct {
	// Writing counts the messages of the client that the service is still writing. The broker
	// does not use it.
	Writing sync.WaitGroup

	// IsFake marks a connection of the fakes for tests. The broker does not use it.
	IsFake bool

	broker        *Broker
	id            uint64
	address       string
	socket        net.Conn // nil in process
	inProcess     bool
	auth          *authenticator         // nil if the client needs no credentials
	name          atomic.Pointer[string] // nil before CONNECT
	noHeaders     atomic.Bool            // the client does not support headers
	wasCut        atomic.Bool
	out           *buffer
	close         func()
	removed       chan struct{}
	subscriptions map[string]*subscription // by ID; guarded by Broker.mu

	// These fields belong to readLoop.
	options options
	payload []byte // reused for each message
}

// options are the fields of CONNECT. Omitted fields keep their value, which initially is the
// default of nats-server.
type options struct {
	Name         string `json:"name"`
	Verbose      bool   `json:"verbose"`  // acknowledge each command with +OK
	Pedantic     bool   `json:"pedantic"` // report invalid subjects of messages
	Echo         bool   `json:"echo"`     // deliver the client's own messages to it
	Headers      bool   `json:"headers"`
	NoResponders bool   `json:"no_responders"`
}

// Done returns a channel that is closed when the broker has read the last message of the client.
func (c *Conn) Done() <-chan struct{} { return c.removed }

// Socket returns the connection of a client in another process, or nil.
func (c *Conn) Socket() net.Conn { return c.socket }

func (c *Conn) writeLine(line string) { c.write([]byte(line), crlf) }

// write appends to the output buffer without blocking. Output for a closed connection is dropped.
func (c *Conn) write(parts ...[]byte) {
	pending, err := c.out.add(parts...)
	switch {
	case errors.Is(err, errSlowConsumer):
		c.cut(err)
	case err == nil && c.inProcess && pending > throttlePending:
		c.broker.congested.Store(c)
	}
}

// writeMessage sends MSG or HMSG for a subscription.
func (c *Conn) writeMessage(subscriptionID string, m *Message) {
	header := m.Header
	if c.noHeaders.Load() {
		header = nil
	}
	command := "MSG"
	if len(header) > 0 {
		command = "HMSG"
	}
	line := make([]byte, 0, 256)
	for _, word := range [...]string{command, m.Subject, subscriptionID, m.Reply} {
		if word != "" {
			line = append(line, word...)
			line = append(line, ' ')
		}
	}
	if len(header) > 0 {
		line = strconv.AppendInt(line, int64(len(header)), 10)
		line = append(line, ' ')
	}
	line = strconv.AppendInt(line, int64(len(header)+len(m.Body)), 10)
	c.write(line, crlf, header, m.Body, crlf)
}

// cut closes the connection and reports the reason to OnCut. The client receives the reason too if
// it is a protocolError. Only the first call has an effect.
func (c *Conn) cut(reason error) {
	if c.wasCut.Swap(true) {
		return
	}
	if violation, ok := errors.AsType[protocolError](reason); ok {
		c.writeLine("-ERR '" + string(violation) + "'")
	}
	if report := c.broker.OnCut; report != nil {
		client := strings.TrimSpace(c.address + " " + c.clientName())
		go report(client, reason) // the caller may hold a lock
	}
	c.close()
}

func (c *Conn) clientName() string {
	if name := c.name.Load(); name != nil {
		return *name
	}
	return ""
}

// writeLoop copies the output buffer to a network connection, and then closes the connection.
func (c *Conn) writeLoop(conn net.Conn) {
	defer conn.Close()
	defer c.close()
	chunk := make([]byte, 64<<10)
	for {
		n, err := c.out.Read(chunk)
		if err != nil {
			return
		}
		if err := conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return
		}
		_, err = conn.Write(chunk[:n])
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.cut(errSlowConsumer)
		}
		if err != nil {
			return
		}
	}
}
