package broker

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// A Service answers messages besides the clients.
type Service interface {
	// Serve gets a message that a client has published, after the subscribers. It reports whether
	// the message was for it. It may keep the slices only if it copies them. The messages of one
	// connection come one after the other, and the next one waits.
	Serve(from *Conn, m *Message) bool

	// Interest says that a subscription to a subject, which may have wildcards, has begun or ended.
	Interest(subject string)
}

// An Info describes the server to clients.
type Info struct {
	nats.ServerInfo
	Go string `json:"go"` // a server always sends it, and there are clients that need it
}

// A Broker passes messages between its connections and a service.
type Broker struct {
	service Service
	info    Info
	traces  atomic.Uint64 // sent

	// OnCut is called with the address and name of a client that is disconnected or refused. It is set before the first
	// connection.
	OnCut func(client string, reason error)

	mu     sync.RWMutex // guards what follows, and Conn.subscriptions
	conns  map[*Conn]struct{}
	last   uint64 // number of the newest connection
	routes routes
	closed bool
}

// ErrClosed is returned for connections to a broker that is closed.
var ErrClosed = errors.New("server closed")

// New returns a broker without connections.
func New(s Service, info Info) *Broker {
	info.Proto, info.Go, info.Headers, info.MaxPayload = 1, runtime.Version(), true, MaxPayload
	return &Broker{service: s, info: info, conns: map[*Conn]struct{}{}, routes: routes{}}
}

// Pipe returns the client's end of a new connection within the process. It calls ended when the
// broker has forgotten the connection.
func (b *Broker) Pipe(ended func()) (net.Conn, error) {
	p := &pipe{in: newBuffer(maxUnread), out: newBuffer(MaxPayload)}
	c := &Conn{broker: b, address: "this process", out: p.in, close: func() { p.Close() }}
	if err := b.add(c, b.info); err != nil {
		return nil, err
	}
	go func() {
		defer ended()
		c.serve(p.out)
	}()
	return p, nil
}

// Accept serves a client over conn, which it owns from then on. If refusal is not nil, the client is told that,
// and disconnected.
func (b *Broker) Accept(conn net.Conn, refusal error) error {
	out := newBuffer(maxUnread)
	c := &Conn{broker: b, address: conn.RemoteAddr().String(), out: out, close: func() {
		out.close()
		_ = conn.SetReadDeadline(time.Unix(1, 0)) // a client that reads slowly must not go on sending commands
	}}
	info := b.info
	if local, ok := conn.LocalAddr().(*net.TCPAddr); ok {
		info.Host, info.Port = local.IP.String(), local.Port
	}
	if remote, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		info.ClientIP = remote.IP.String()
	}
	if err := b.add(c, info); err != nil {
		conn.Close()
		return err
	}
	if refusal != nil {
		c.cut(protocolError(refusal.Error()))
		b.remove(c)
		go refuse(conn, out)
		return nil
	}
	go c.serve(conn)
	go c.send(conn)
	return nil
}

// refuse sends the last words to a client, and lets it close the connection. If that were closed first, the client could
// fail to read them.
func refuse(conn net.Conn, words io.Reader) {
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Second)); err == nil {
		_, _ = io.Copy(conn, words)
		_, _ = io.Copy(io.Discard, conn)
	}
}

// add makes a connection known, and sends it the info.
func (b *Broker) add(c *Conn, info Info) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return ErrClosed
	}
	b.last++
	b.conns[c] = struct{}{}
	c.id, info.CID, c.subscriptions = b.last, b.last, map[string]*subscription{}
	c.options = options{Verbose: true, Pedantic: true, Echo: true}
	c.write("INFO " + string(JSON(info)))
	return nil
}

// JSON encodes a value that cannot fail, because it consists of text, numbers and times.
func JSON(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}

// remove forgets a connection.
func (b *Broker) remove(c *Conn) {
	b.mu.Lock()
	subscriptions := slices.Collect(maps.Values(c.subscriptions))
	delete(b.conns, c)
	b.mu.Unlock()
	for _, sub := range subscriptions {
		b.unsubscribe(sub)
	}
}

// Disconnect closes all connections. Clients may connect again.
func (b *Broker) Disconnect() { b.disconnect(false) }

// Close closes all connections and accepts no others.
func (b *Broker) Close() { b.disconnect(true) }

func (b *Broker) disconnect(closed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = b.closed || closed
	for c := range b.conns {
		c.close()
	}
}

// Send sends a message to the subscribers of its subject, and returns how many get it.
func (b *Broker) Send(m *Message) int { return b.route(nil, m.Subject, m) }

// SendTo sends a message to the subscribers of another subject than its own.
func (b *Broker) SendTo(subject string, m *Message) int { return b.route(nil, subject, m) }

// publish passes on a message of a client. A subject with an empty token reaches no subscriber.
func (b *Broker) publish(from *Conn, m *Message) {
	if !m.trace(from) {
		return
	}
	if from.options.Pedantic && !IsLiteral(m.Subject) {
		from.write("-ERR 'Invalid Publish Subject'") // the message is passed on all the same
	}
	reached := false
	if !strings.Contains("."+m.Subject+".", "..") {
		n := b.route(from, m.Subject, m)
		reached = b.service.Serve(from, m) || n > 0
	}
	if !reached && m.Reply != "" && from.options.NoResponders {
		for sub := range b.matching(m.Reply) {
			if sub.conn == from && sub.queue == "" {
				sub.send(Status(m.Reply, "503\r\nNats-Subject: "+m.Subject))
				break
			}
		}
	}
	if m.Trace != nil {
		b.sendTrace(m.Trace)
	}
}

// route sends a message to the subscribers of a subject: to all that are in no queue group, and to
// one of each group.
func (b *Broker) route(from *Conn, subject string, m *Message) (n int) {
	groups := map[string][]*subscription{}
	for sub := range b.matching(subject) {
		switch {
		case sub.conn == from && !from.options.Echo:
			m.Trace.reaches(sub, "Not delivered because of no echo")
		case sub.queue != "":
			groups[sub.queue] = append(groups[sub.queue], sub)
		case sub.send(m):
			n++
		}
	}
	for _, members := range groups {
		first := rand.IntN(len(members))
		for i := range members { // some may have had their last message
			if members[(first+i)%len(members)].send(m) {
				n++
				break
			}
		}
	}
	return n
}
