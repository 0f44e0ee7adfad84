package broker

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
)

// Limits of what a client may send.
const (
	// MaxPayload is the maximum size of a message, headers included. It is the default of a server.
	MaxPayload = 1 << 20
	// maxLine is the maximum length of a line. A server has 4096 by default, and closes the
	// connection over a key that is longer.
	maxLine = 32 << 10
)

// A protocolError is what a client is told, in words that clients know.
type protocolError string

func (e protocolError) Error() string { return string(e) }

// These end the connection.
const (
	errLineTooLong      protocolError = "Maximum Control Line Exceeded"
	errMaxPayload       protocolError = "Maximum Payload Violation"
	errUnknownCommand   protocolError = "Unknown Protocol Operation"
	errParser           protocolError = "Parser Error"
	errMaxSubscriptions protocolError = "Maximum Subscriptions Exceeded"
	errNoHeaders        protocolError = "no responders requires headers support"
)

// serve executes the commands of a client until the connection ends.
func (c *Conn) serve(r io.Reader) {
	defer c.broker.remove(c)
	defer c.close()
	var err error
	for in := bufio.NewReaderSize(r, maxLine); err == nil; {
		if cap(c.payload) > idleBuffer && in.Buffered() == 0 {
			c.payload = nil
		}
		err = c.execute(in)
	}
	if told, ok := err.(protocolError); ok {
		c.cut(told)
	}
}

// execute reads a command and executes it.
func (c *Conn) execute(in *bufio.Reader) error {
	text, err := in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return errLineTooLong
	} else if err != nil {
		return err
	}
	line := string(text)
	args := strings.FieldsFunc(line, isSpace)
	if len(args) == 0 {
		return nil
	}
	switch name := args[0]; strings.ToUpper(name) {
	case "PUB":
		return c.publish(in, args[1:], 1)
	case "HPUB":
		return c.publish(in, args[1:], 2)
	case "SUB":
		return c.subscribe(args[1:])
	case "UNSUB":
		return c.unsubscribe(args[1:])
	case "CONNECT":
		return c.configure(strings.TrimPrefix(line, name))
	case "PING":
		c.write("PONG")
	case "PONG", "+OK", "INFO": // nothing to do
	default:
		return errUnknownCommand
	}
	return nil
}

// isSpace reports whether a character separates arguments. A subject can have other white space of Unicode.
func isSpace(r rune) bool { return r == ' ' || r == '\t' || r == '\r' || r == '\n' }

// confirm says that a command is accepted, if the client wants that.
func (c *Conn) confirm() {
	if c.options.Verbose {
		c.write("+OK")
	}
}

// configure executes "CONNECT options".
func (c *Conn) configure(options string) error {
	if json.Unmarshal([]byte(options), &c.options) != nil {
		return errParser
	}
	if c.options.NoResponders && !c.options.Headers {
		return errNoHeaders
	}
	c.noHeaders.Store(!c.options.Headers)
	c.name.Store(new(c.options.Name))
	c.confirm()
	return nil
}

// publish executes "PUB subject [reply] size", or with two sizes "HPUB subject [reply] header-size size".
func (c *Conn) publish(in io.Reader, args []string, sizes int) error {
	subjects := len(args) - sizes
	if subjects != 1 && subjects != 2 {
		return errParser
	}
	size, err := parseSize(args[len(args)-1])
	if err != nil {
		return err
	}
	header := 0
	if sizes == 2 {
		if header, err = parseSize(args[subjects]); err != nil || header > size {
			return errParser
		}
	}
	c.payload = slices.Grow(c.payload[:0], size+2)[:size+2]
	if _, err := io.ReadFull(in, c.payload); err != nil {
		return err
	}
	if string(c.payload[size:]) != "\r\n" {
		return errParser
	}
	m := Message{Subject: args[0], Header: c.payload[:header:header], Body: c.payload[header:size:size]}
	if subjects == 2 {
		m.Reply = args[1]
	}
	c.confirm() // before the answers to the message
	c.broker.publish(c, &m)
	return nil
}

func parseSize(s string) (int, error) {
	size, err := strconv.ParseUint(s, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange) || size > MaxPayload:
		return 0, errMaxPayload
	case err != nil:
		return 0, errParser
	}
	return int(size), nil
}

// subscribe executes "SUB subject [queue] id".
func (c *Conn) subscribe(args []string) error {
	if len(args) != 2 && len(args) != 3 {
		return errParser
	}
	if !IsPattern(args[0]) {
		c.write("-ERR 'Invalid Subject'") // the connection continues
		return nil
	}
	sub := &subscription{conn: c, subject: args[0], id: args[len(args)-1]}
	if len(args) == 3 {
		sub.queue = args[1]
	}
	if err := c.broker.subscribe(sub); err != nil {
		return err
	}
	c.confirm()
	return nil
}

// unsubscribe executes "UNSUB id [most]". The subscription ends at once, or after so many messages in all.
func (c *Conn) unsubscribe(args []string) (err error) {
	var most int64
	if len(args) == 2 {
		most, err = strconv.ParseInt(args[1], 10, 64)
	}
	if err != nil || len(args) != 1 && len(args) != 2 {
		return errParser
	}
	c.broker.mu.RLock()
	sub := c.subscriptions[args[0]]
	c.broker.mu.RUnlock()
	if sub != nil {
		if sub.most.Store(most); most <= sub.sent.Load() {
			c.broker.unsubscribe(sub)
		}
	}
	c.confirm()
	return nil
}
