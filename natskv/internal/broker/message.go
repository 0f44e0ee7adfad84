package broker

import (
	"bytes"
	"strings"
)

// A Message is what clients send each other.
type Message struct {
	Subject string
	Reply   string // the subject for an answer; empty if none is wanted
	Header  []byte // from "NATS/1.0" to an empty line; empty if there is none
	Body    []byte
	Trace   *Trace // nil if the sender does not ask for one
}

// Status returns a message that has only a status, such as "404 No Messages". Lines with headers can follow that.
func Status(to, status string) *Message {
	return &Message{Subject: to, Header: []byte("NATS/1.0 " + status + "\r\n\r\n")}
}

// Clone returns a copy that a service can keep.
func (m *Message) Clone() *Message {
	return &Message{Subject: m.Subject, Reply: m.Reply, Header: bytes.Clone(m.Header), Body: bytes.Clone(m.Body)}
}

// Get returns the first value of a header, or "". It is fast if the message does not have it.
func (m *Message) Get(name string) string {
	if !bytes.Contains(m.Header, []byte(name)) {
		return ""
	}
	return ParseHeaders(m.Header).Get(name)
}

// Headers has the values of headers by name.
type Headers map[string][]string

// ParseHeaders parses the Header of a message.
func ParseHeaders(header []byte) Headers {
	if len(header) == 0 {
		return nil
	}
	all := Headers{}
	for _, line := range strings.Split(string(header), "\r\n")[1:] {
		if name, value, _ := strings.Cut(line, ":"); line != "" {
			all[name] = append(all[name], strings.TrimLeft(value, " \t"))
		}
	}
	return all
}

// Get returns the first value of a header, which is the one that counts on a server, or "".
func (h Headers) Get(name string) string {
	if len(h[name]) == 0 {
		return ""
	}
	return strings.TrimSpace(h[name][0])
}
