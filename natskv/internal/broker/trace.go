package broker

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// A client can ask what becomes of a message, with these headers. The second one makes it a question only:
// the message is not delivered, stored or executed.
//
//	Nats-Trace-Dest: inbox.7     gets an event with the steps of the message
//	Nats-Trace-Only: true
const (
	TraceHeader     = "Nats-Trace-Dest"
	traceOnlyHeader = "Nats-Trace-Only"

	// TraceDisabled is the value of TraceHeader in a stored message, which is not traced again.
	TraceDisabled = "trace disabled"
)

// A Trace collects the steps of a message.
type Trace struct {
	only    bool // nothing but the trace may happen
	to      string
	headers Headers
	size    int
	steps   []map[string]any
}

// OnlyTraced reports whether the message must not be delivered, stored or executed.
func (m *Message) OnlyTraced() bool { return m.Trace != nil && m.Trace.only }

// Add adds a step with its fields: names and values in turn. Empty values are left out. A nil Trace ignores it.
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

// reaches adds the step to a subscriber, and the reason if that does not get the message.
func (t *Trace) reaches(sub *subscription, reason string) {
	if t != nil {
		t.Add("eg", "kind", 0, "cid", sub.conn.id, "name", sub.conn.clientName(), "sub", sub.subject, "queue", sub.queue, "error", reason)
	}
}

// trace begins the trace of a message, if its headers ask for one. It returns false if nothing may happen,
// because the trace cannot be sent.
func (m *Message) trace(from *Conn) (ok bool) {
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
	t.Add("in", "kind", 0, "cid", from.id, "name", from.clientName(), "acc", "$G", "subj", m.Subject)
	m.Trace = t
	return true
}

// sendTrace sends the event of a trace, with the fields of a server.
func (b *Broker) sendTrace(t *Trace) {
	b.Send(&Message{Subject: t.to, Body: JSON(map[string]any{
		"server": map[string]any{
			"name": b.info.Name, "host": b.info.Host, "id": b.info.ID, "ver": b.info.Version, "jetstream": b.info.JetStream,
			"seq": b.traces.Add(1), "time": time.Now().UTC(),
		},
		"request": map[string]any{"header": t.headers, "msgsize": t.size},
		"events":  t.steps,
	})})
}
