package broker

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// A client requests a trace of a message with these headers. The second one makes it a dry run: the
// message is not delivered, stored or executed.
//
//	Nats-Trace-Dest: inbox.7     receives an event with the steps of the message
//	Nats-Trace-Only: true
const (
	TraceHeader     = "Nats-Trace-Dest"
	traceOnlyHeader = "Nats-Trace-Only"

	// TraceDisabled is the value of TraceHeader in a stored message, which is not traced again.
	TraceDisabled = "trace disabled"
)

// clientKind marks a connection in a trace as that of a client, not of a route or leaf node.
const clientKind = 0

// A Trace collects the steps of a message.
type Trace struct {
	only    bool // a dry run
	to      string
	headers Headers
	size    int
	steps   []map[string]any
}

// OnlyTraced reports whether the message must not be delivered, stored or executed.
func (m *Message) OnlyTraced() bool { return m.Trace != nil && m.Trace.only }

// Add records a step. The fields are alternating names and values; empty values are omitted. Add
// does nothing if t is nil.
func (t *Trace) Add(kind string, fields ...any) {
	if t == nil {
		return
	}
	step := map[string]any{"type": kind, "ts": time.Now().UTC()}
	for i := 0; i < len(fields); i += 2 {
		if fields[i+1] != "" {
			step[fields[i].(string)] = fields[i+1]
		}
	}
	t.steps = append(t.steps, step)
}

// addEgress records the delivery to a subscriber, or the reason why there was none.
func (t *Trace) addEgress(sub *subscription, reason string) {
	if t != nil {
		t.Add("eg", "kind", clientKind, "cid", sub.conn.id, "name", sub.conn.clientName(),
			"sub", sub.subject, "queue", sub.queue, "error", reason)
	}
}

// startTrace sets m.Trace if the headers request a trace. It returns false if the message must be
// dropped, because it is a dry run whose trace cannot be sent.
func (m *Message) startTrace(from *Conn) (ok bool) {
	to := m.Get(TraceHeader)
	if to == "" || to == TraceDisabled {
		return true
	}
	t := &Trace{to: to, headers: ParseHeaders(m.Header), size: len(m.Header) + len(m.Body)}
	maps.DeleteFunc(t.headers, func(name string, _ []string) bool { return t.headers.Get(name) == "" })
	t.only = slices.Contains([]string{"1", "true", "on"}, strings.ToLower(t.headers.Get(traceOnlyHeader)))
	if !IsLiteral(to) || t.headers.Get("Nats-Trace-Origin-Account") != "" {
		return !t.only
	}
	t.Add("in", "kind", clientKind, "cid", from.id, "name", from.clientName(), "acc", "$G", "subj", m.Subject)
	m.Trace = t
	return true
}

// sendTrace sends the event of a trace, with the fields of nats-server.
func (b *Broker) sendTrace(t *Trace) {
	b.Send(&Message{Subject: t.to, Body: JSON(map[string]any{
		"server": map[string]any{
			"name": b.info.Name, "host": b.info.Host, "id": b.info.ID, "ver": b.info.Version, "jetstream": b.info.JetStream,
			"seq": b.tracesSent.Add(1), "time": time.Now().UTC(),
		},
		"request": map[string]any{"header": t.headers, "msgsize": t.size},
		"events":  t.steps,
	})})
}
