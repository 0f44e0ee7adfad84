package broker

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// greeter is a service that answers messages to "greet".
type greeter struct{ *Broker }

func (g *greeter) Serve(_ *Conn, m *Message) bool {
	if m.Subject != "greet" {
		return false
	}
	g.Send(&Message{Subject: m.Reply, Body: append([]byte("hello "), m.Body...)})
	return true
}

func (*greeter) Interest(string) {}

func newBroker() *Broker {
	g := new(greeter)
	g.Broker = New(g, Info{})
	return g.Broker
}

// A client writes and reads lines.
type client struct {
	t testing.TB
	net.Conn
	lines *bufio.Reader
}

func dial(t testing.TB, b *Broker) *client {
	t.Helper()
	conn, err := b.Pipe(false, func() {})
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	c := &client{t, conn, bufio.NewReader(conn)}
	require.Contains(t, c.line(), "INFO {")
	c.write(`CONNECT {"verbose":false,"pedantic":false,"headers":true}` + "\n")
	return c
}

func (c *client) write(format string, args ...any) {
	c.t.Helper()
	_, err := fmt.Fprintf(c, strings.ReplaceAll(format, "\n", "\r\n"), args...)
	require.NoError(c.t, err)
}

func (c *client) line() string {
	line, err := c.lines.ReadString('\n')
	if err != nil {
		return err.Error()
	}
	return strings.TrimSuffix(line, "\r\n")
}

// talk writes commands, and returns the lines up to the answer of a PING.
func (c *client) talk(format string, args ...any) string {
	c.t.Helper()
	c.write(format+"PING\n", args...)
	var lines []string
	for line := c.line(); line != "PONG"; line = c.line() {
		if line == "EOF" {
			return strings.Join(append(lines, "closed"), "|")
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "|")
}

func TestProtocol(t *testing.T) {
	for _, row := range []struct{ write, want string }{
		{"SUB a.* 1\nPUB a.b 2\nhi\nPUB a 1\nx\n", "MSG a.b 1 2|hi"},
		{"SUB a.> 1\nSUB > 2\nPUB a.b to 2\nhi\n", "MSG a.b 2 to 2|hi|MSG a.b 1 to 2|hi"},
		{"SUB a group 1\nSUB a group 1\nPUB a 0\n\n", "MSG a 1 0|"},
		{"SUB a 1\nUNSUB 1 1\nPUB a 1\nx\nPUB a 1\ny\n", "MSG a 1 1|x"},
		{"SUB a 1\nUNSUB 1\nUNSUB 2\nPUB a 1\nx\n", ""},
		{"SUB a 1\nHPUB a 12 13\nNATS/1.0\n\nx\n", "HMSG a 1 12 13|NATS/1.0||x"},
		{"SUB a 1\nPUB greet a 3\nyou\n", "MSG a 1 9|hello you"},
		{"SUB a 1\nPUB nobody a 0\n\n", ""},
		{"CONNECT {\"headers\":true,\"no_responders\":true}\nSUB a group 1\nSUB a 2\nPUB nobody a 0\n\n", "HMSG a 2 38 38|NATS/1.0 503|Nats-Subject: nobody||"},
		{"CONNECT {\"headers\":true,\"no_responders\":true}\nSUB a 1\nUNSUB 1 1\nPUB nobody a 0\n\nPUB nobody a 0\n\n", "HMSG a 1 38 38|NATS/1.0 503|Nats-Subject: nobody||"},
		{"CONNECT {\"headers\":false}\nSUB a 1\nHPUB a 12 13\nNATS/1.0\n\nx\n", "MSG a 1 1|x"},
		{"SUB > 1\nPUB a..b 0\n\nPUB .a 0\n\nPUB a. 0\n\n", ""},
		{"CONNECT {\"echo\":false}\nSUB a 1\nPUB a 1\nx\n", ""},
		{"CONNECT {\"verbose\":true}\nSUB a 1\n", "+OK|+OK"},
		{"sub a 1\npub a 1\nx\n", "MSG a 1 1|x"},
		{"SUB a\u00a0b\t1\nPUB a\u00a0b  1\nx\n", "MSG a\u00a0b 1 1|x"},
		{"SUB a..b 1\n", "-ERR 'Invalid Subject'"},
		{"SUB a.>.b 1\n", "-ERR 'Invalid Subject'"},

		// errors that end the connection
		{"HELLO\n", "-ERR 'Unknown Protocol Operation'|closed"},
		{"CONNECT hello\n", "-ERR 'Parser Error'|closed"},
		{"SUB a\n", "-ERR 'Parser Error'|closed"},
		{"UNSUB a b\n", "-ERR 'Parser Error'|closed"},
		{"PUB a -1\n", "-ERR 'Parser Error'|closed"},
		{"PUB a 1\nxy\n", "-ERR 'Parser Error'|closed"},
		{"HPUB a 3 2\nxy\n", "-ERR 'Parser Error'|closed"},
		{"PUB a 1048577\n", "-ERR 'Maximum Payload Violation'|closed"},
		{"PUB a 99999999999999999999999\n", "-ERR 'Maximum Payload Violation'|closed"},
		{strings.Repeat("x", maxLine) + "\n", "-ERR 'Maximum Control Line Exceeded'|closed"},
	} {
		name := row.write[:min(len(row.write), 40)]
		t.Run(name, func(t *testing.T) {
			got := dial(t, newBroker()).talk("%s", strings.ReplaceAll(row.write, "\n", "\r\n"))
			assert.Equal(t, row.want, got)
		})
	}
}

// A client that does not read is disconnected. Others do not wait for it.
func TestSlowClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker()
		cut := make(chan error, 2)
		b.OnCut = func(_ string, reason error) { cut <- reason }
		slow, fast := dial(t, b), dial(t, b)
		slow.write("SUB > 1\n")
		synctest.Wait()
		payload := strings.Repeat("x", MaxPayload)
		for range maxPending/MaxPayload + 2 {
			require.Empty(t, fast.talk("PUB a %d\n%s\n", len(payload), payload))
		}
		synctest.Wait()
		require.Len(t, cut, 1)
		require.Equal(t, errSlowConsumer, <-cut)
		b.mu.RLock()
		defer b.mu.RUnlock()
		assert.Len(t, b.conns, 1)
		assert.Empty(t, b.routes)
	})
}

// A broker ends its connections, whether they are in the process or not, and leaves no goroutine.
func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker()
		ended := 0
		near, err := b.Pipe(false, func() { ended++ })
		require.NoError(t, err)
		far, remote := net.Pipe()
		require.NoError(t, b.Accept(remote, nil))
		b.Close()
		for _, conn := range []net.Conn{near, far} {
			info, err := io.ReadAll(conn)
			require.NoError(t, err)
			assert.Contains(t, string(info), "INFO ")
		}
		synctest.Wait()
		assert.Equal(t, 1, ended)
		_, err = b.Pipe(false, func() {})
		assert.Equal(t, ErrClosed, err)
	})
}

// Close also stops reading from clients that do not read themselves.
func TestCloseWithSilentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker()
		silent, remote := net.Pipe()
		defer silent.Close()
		require.NoError(t, b.Accept(remote, nil))
		synctest.Wait()
		b.Close()
		synctest.Wait()
		require.NoError(t, silent.SetWriteDeadline(time.Now().Add(time.Second)))
		_, err := silent.Write([]byte("PING\r\n"))
		require.Error(t, err)
	})
}

// A member of a queue group that has had its last message takes none from the others.
func TestQueueGroupWithLimits(t *testing.T) {
	c := dial(t, newBroker())
	for i := range 20 {
		got := c.talk("SUB s%[1]d q a%[1]d\nUNSUB a%[1]d 1\nSUB s%[1]d q b%[1]d\nUNSUB b%[1]d 1\nPUB s%[1]d 0\n\nPUB s%[1]d 0\n\n", i)
		require.Equal(t, 2, strings.Count(got, "MSG "), got)
	}
}

func TestPipeDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, newBroker())
		start := time.Now()
		require.NoError(t, c.SetDeadline(start.Add(time.Minute)))
		_, err := c.Read(make([]byte, 1))
		var late net.Error
		require.ErrorAs(t, err, &late)
		assert.True(t, late.Timeout())
		assert.Equal(t, time.Minute, time.Since(start))
		require.NoError(t, c.SetDeadline(time.Time{}))
		require.Empty(t, c.talk(""))
	})
}

func TestMatch(t *testing.T) {
	for _, row := range []struct {
		pattern, subject string
		want             bool
	}{
		{"a.b", "a.b", true}, {"a.b", "a", false}, {"a", "a.b", false}, {"*", "a", true}, {"*", "a.b", false},
		{"a.*", "a.b", true}, {"*.b", "a.b", true}, {">", "a.b", true}, {"a.>", "a.b.c", true}, {"a.>", "a", false},
		{"a*", "ab", false}, {"*.b.>", "a.b", false},
	} {
		assert.Equal(t, row.want, Match(row.pattern, row.subject), "%s %s", row.pattern, row.subject)
		b := newBroker()
		c := dial(t, b)
		require.Empty(t, c.talk("SUB %s 1\n", row.pattern))
		assert.Equal(t, row.want, b.HasSubscriber(row.subject), "%s %s", row.pattern, row.subject)
		assert.Equal(t, row.pattern == row.subject, b.HasLiteralSubscriber(row.subject), "%s %s", row.pattern, row.subject)
		require.Empty(t, c.talk("UNSUB 1\n"))
		assert.Empty(t, b.routes)
	}
}

// Whatever a client sends, it is served or disconnected, and others are served.
func FuzzClient(f *testing.F) {
	for _, seed := range []string{
		"CONNECT {\"verbose\":true}\r\nSUB a.* q 1\r\nPUB a.b x 2\r\nhi\r\nUNSUB 1 2\r\n", "HPUB a b 12 12\r\nNATS/1.0\r\n\r\n\r\n",
		"SUB > 1\r\nPUB greet a 0\r\n\r\n", "\r\n\r\nPONG\r\n", "PUB a 1048576\r\n", "UNSUB 1 -5\r\n",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		b := newBroker()
		defer b.Close()
		other := dial(t, b)
		require.Empty(t, other.talk("SUB mine 1\n"))
		hostile := dial(t, b)
		_, _ = hostile.Write(data) // it may be disconnected
		require.NoError(t, hostile.out().Close())
		_, err := io.ReadAll(hostile)
		require.NoError(t, err)
		require.Contains(t, other.talk("PUB mine 1\nx\n"), "MSG mine 1 1|x")
	})
}

// out returns the half of the pipe for commands.
func (c *client) out() io.Closer { return closer{c.Conn.(*pipe).out} }

type closer struct{ *buffer }

func (c closer) Close() error {
	c.close()
	return nil
}
