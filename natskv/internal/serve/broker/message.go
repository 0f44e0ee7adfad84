package broker

import (
	"bytes"
	"strings"

	"github.com/revkv/kv/internal/base/subject"
)

// A Message is a core NATS message.
type Message struct {
	Subject string
	Reply   string // the subject for the response, or ""
	Header  []byte // in wire format, from "NATS/1.0" to the empty line; may be empty
	Body    []byte
	Trace   *Trace // nil unless the sender asks for a trace
}

// Status returns a message that consists of a status, such as "404 No Messages". Header lines may
// follow the status.
func Status(to, status string) *Message {
	return &Message{Subject: to, Header: []byte("NATS/1.0 " + status + "\r\n\r\n")}
}

// Clone returns a copy without the trace, which a service may retain.
func (m *Message) Clone() *Message {
	return &Message{Subject: m.Subject, Reply: m.Reply, Header: bytes.Clone(m.Header), Body: bytes.Clone(m.Body)}
}

// Get returns the first value of a header, or "". It parses the headers only if the name occurs.
func (m *Message) Get(name string) string {
	if !bytes.Contains(m.Header, []byte(name)) {
		return ""
	}
	return ParseHeaders(m.Header).Get(name)
}

// Headers maps header names to values.
type Headers map[string][]string

// ParseHeaders parses the Header of a message. All names and values share one allocation, so a
// retained value keeps the whole header alive.
func ParseHeaders(header []byte) Headers {
	if len(header) == 0 {
		return nil
	}
	headers := Headers{}
	_, lines, _ := strings.Cut(string(header), "\r\n") // skip the version and status
	for line := range strings.SplitSeq(lines, "\r\n") {
		if line == "" {
			continue
		}
		name, value, _ := strings.Cut(line, ":")
		headers[name] = append(headers[name], strings.TrimLeft(value, " \t"))
	}
	return headers
}

// Get returns the first value of a header, or "". nats-server ignores further values too.
func (h Headers) Get(name string) string {
	if len(h[name]) == 0 {
		return ""
	}
	return strings.TrimSpace(h[name][0])
}

// Match reports whether the subject s matches a pattern.
func Match(pattern, s string) bool { return subject.Match(pattern, s) }

// IsPattern reports whether s is a valid subject of a subscription.
func IsPattern(s string) bool {
	hasInnerTail := strings.Contains("."+s, ".>.")
	return !hasEmptyToken(s) && !hasInnerTail && !strings.ContainsAny(s, " \t\r\n\f")
}

// IsLiteral reports whether s is a valid subject of a message.
func IsLiteral(s string) bool { return IsPattern(s) && !HasWildcard(s) }

// HasWildcard reports whether a token of the subject s is a wildcard.
func HasWildcard(s string) bool { return subject.FixedPart(s) != s }

func hasEmptyToken(s string) bool { return strings.Contains("."+s+".", "..") }
