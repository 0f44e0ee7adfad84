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

// maxUnread is how many bytes may be on their way to a client. One that is slower is disconnected.
const maxUnread = 64 << 20

// A Conn is the connection of a client.
type Conn struct {
	broker        *Broker
	id            uint64
	address       string
	name          atomic.Pointer[string] // of the client, or nil
	wasCut        atomic.Bool
	out           *buffer
	close         func()
	subscriptions map[string]*subscription // by id; guarded by Broker.mu
	noHeaders     atomic.Bool              // the client does not understand headers, and gets none

	// Writing has the messages that the service is still writing. The broker does not use it.
	Writing sync.WaitGroup

	// These belong to the goroutine that reads the commands.
	options options
	payload []byte // of the last message
}

// options are those of CONNECT. A client that leaves one out gets the default of a server. A second
// CONNECT changes only the options that it has.
type options struct {
	Verbose      bool `json:"verbose"`  // each command is answered with +OK
	Pedantic     bool `json:"pedantic"` // invalid subjects of messages are reported
	Echo         bool `json:"echo"`     // the client gets its own messages
	Headers      bool `json:"headers"`
	NoResponders bool `json:"no_responders"`

	Name string `json:"name"` // of the client
}

// write sends a line. If the connection has ended, or ends because the client does not read, there is
// nothing to do here: serve notices.
func (c *Conn) write(line string) { c.writeParts([]byte(line), newline) }

var newline = []byte("\r\n")

func (c *Conn) writeParts(parts ...[]byte) {
	if err := c.out.add(parts...); errors.Is(err, errSlowReader) {
		c.cut(err)
	}
}

// cut ends the connection because of err, and tells the client if that is a protocolError.
func (c *Conn) cut(err error) {
	if told, ok := err.(protocolError); ok {
		c.write("-ERR '" + string(told) + "'")
	}
	if f := c.broker.OnCut; f != nil && !c.wasCut.Swap(true) {
		go f(strings.TrimSpace(c.address+" "+c.clientName()), err) // the caller can hold a lock
	}
	c.close()
}

func (c *Conn) clientName() string {
	if name := c.name.Load(); name != nil {
		return *name
	}
	return ""
}

// send sends a message, unless the limit of the subscription is reached.
func (sub *subscription) send(m *Message) (sent bool) {
	if m.Trace.reaches(sub, ""); m.OnlyTraced() {
		return true
	}
	n, most := sub.sent.Add(1), sub.most.Load()
	if most > 0 && n > most {
		return false
	}
	if n == most {
		go sub.conn.broker.unsubscribe(sub) // it takes the lock and calls the service, which may be the caller
	}
	line, header := make([]byte, 0, 256), m.Header
	if sub.conn.noHeaders.Load() {
		header = nil
	}
	if len(header) > 0 {
		line = append(line, 'H')
	}
	for _, word := range [...]string{"MSG", m.Subject, sub.id, m.Reply} {
		if word != "" {
			line = append(append(line, word...), ' ')
		}
	}
	if len(header) > 0 {
		line = append(strconv.AppendInt(line, int64(len(header)), 10), ' ')
	}
	line = strconv.AppendInt(line, int64(len(header)+len(m.Body)), 10)
	sub.conn.writeParts(line, newline, header, m.Body, newline)
	return true
}

// send copies the output buffer to a network connection.
func (c *Conn) send(conn net.Conn) {
	const patience = 10 * time.Second
	defer conn.Close() // which ends serve too
	defer c.close()
	chunk := make([]byte, 64<<10)
	for {
		n, err := c.out.Read(chunk)
		if err != nil || conn.SetWriteDeadline(time.Now().Add(patience)) != nil {
			return
		}
		if _, err := conn.Write(chunk[:n]); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				c.cut(errSlowReader)
			}
			return
		}
	}
}
