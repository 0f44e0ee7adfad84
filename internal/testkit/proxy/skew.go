package proxy

import (
	"bufio"
	"bytes"
	"net"
	"regexp"
	"strconv"
	"time"
)

// The two spellings of a time in the protocol of NATS, up to the second and in Unix nanoseconds.
var (
	secondsPattern     = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d`)
	nanosecondsPattern = regexp.MustCompile(`\b(bucket)?[1-4]\d{18}\b`) // an inherited deadline has that prefix
)

const secondsLayout = "2006-01-02T15:04:05"

// A SkewedDialer connects a NATS client whose clock seems to be ahead of the server's by whole
// seconds, or behind it. It converts the times in the traffic.
type SkewedDialer struct{ Ahead time.Duration }

// Dial implements nats.CustomDialer.
func (d SkewedDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return &skewedConn{Conn: conn, lines: bufio.NewReader(conn), ahead: d.Ahead}, nil
}

type skewedConn struct {
	net.Conn
	ahead  time.Duration
	lines  *bufio.Reader // a line never ends within a time
	unread []byte
}

func (c *skewedConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		line, err := c.lines.ReadBytes('\n')
		if err != nil {
			return 0, err
		}
		c.unread = shiftTimes(line, -c.ahead)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Write relies on the client writing whole messages.
func (c *skewedConn) Write(p []byte) (int, error) { return c.Conn.Write(shiftTimes(p, c.ahead)) }

func shiftTimes(data []byte, by time.Duration) []byte {
	data = secondsPattern.ReplaceAllFunc(data, func(text []byte) []byte {
		t, err := time.Parse(secondsLayout, string(text))
		if err != nil || t.IsZero() {
			return text
		}
		return t.Add(by).AppendFormat(nil, secondsLayout)
	})
	return nanosecondsPattern.ReplaceAllFunc(data, func(text []byte) []byte {
		prefix := bytes.TrimRight(text, "0123456789")
		t, _ := strconv.ParseInt(string(text[len(prefix):]), 10, 64) // the pattern admits only valid numbers
		return strconv.AppendInt(bytes.Clone(prefix), t+int64(by), 10)
	})
}
