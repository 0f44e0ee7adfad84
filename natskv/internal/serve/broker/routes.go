package broker

import (
	"iter"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/revkv/kv/internal/base/subject"
)

const maxSubscriptions = 1 << 17 // per connection

// A subscription is the state of a SUB command.
type subscription struct {
	conn    *Conn
	id      string
	subject string
	queue   string // the queue group, or ""
	index   int    // in its slice of routes; guarded by Broker.mu
	sent    atomic.Int64
	limit   atomic.Int64 // of sent; 0 if there is none
}

// routes indexes subscriptions by the part of their subject before the first wildcard. A lookup of
// "a.b.c" takes four steps, however many subscriptions there are: "", "a.", "a.b." and "a.b.c".
type routes map[string][]*subscription

func (r routes) add(sub *subscription) {
	key := subject.FixedPart(sub.subject)
	sub.index = len(r[key])
	r[key] = append(r[key], sub)
}

// remove moves the last subscription with the same key into the place of sub.
func (r routes) remove(sub *subscription) {
	key := subject.FixedPart(sub.subject)
	subs := r[key]
	last := len(subs) - 1
	if last == 0 {
		delete(r, key)
		return
	}
	moved := subs[last]
	moved.index = sub.index
	subs[sub.index] = moved
	subs[last] = nil
	r[key] = subs[:last]
}

// subscribe adds a subscription. It ignores one whose ID is in use on the connection.
func (b *Broker) subscribe(sub *subscription) error {
	defer b.service.Interest(sub.subject) // after the unlock
	b.mu.Lock()
	defer b.mu.Unlock()
	existing := sub.conn.subscriptions
	if existing[sub.id] != nil {
		return nil
	}
	if len(existing) >= maxSubscriptions {
		return errMaxSubscriptions
	}
	existing[sub.id] = sub
	b.routes.add(sub)
	return nil
}

// unsubscribe removes a subscription. It is idempotent.
func (b *Broker) unsubscribe(sub *subscription) {
	defer b.service.Interest(sub.subject) // after the unlock
	b.mu.Lock()
	defer b.mu.Unlock()
	if sub.conn.subscriptions[sub.id] == sub {
		delete(sub.conn.subscriptions, sub.id)
		b.routes.remove(sub)
	}
}

// matching yields the subscriptions that match a subject. It holds b.mu for reading.
func (b *Broker) matching(subject string) iter.Seq[*subscription] {
	return func(yield func(*subscription) bool) {
		b.mu.RLock()
		defer b.mu.RUnlock()
		for end := range len(subject) + 1 {
			isKey := end == 0 || end == len(subject) || subject[end-1] == '.'
			if !isKey {
				continue
			}
			for _, sub := range b.routes[subject[:end]] {
				if Match(sub.subject, subject) && !yield(sub) {
					return
				}
			}
		}
	}
}

// HasSubscriber reports whether any subscription matches a subject.
func (b *Broker) HasSubscriber(subject string) bool {
	for range b.matching(subject) {
		return true
	}
	return false
}

// HasLiteralSubscriber reports whether a subscription without wildcards matches a subject.
func (b *Broker) HasLiteralSubscriber(subject string) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return len(b.routes[subject]) > 0
}

// HasQueueGroup is HasLiteralSubscriber for the members of one queue group. The empty name selects
// subscriptions outside of any group.
func (b *Broker) HasQueueGroup(subject, queue string) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.ContainsFunc(b.routes[subject], func(sub *subscription) bool { return sub.queue == queue })
}

// Send delivers a message to the subscribers of its subject, and returns how many received it.
func (b *Broker) Send(m *Message) int { return b.route(nil, m.Subject, m) }

// SendTo is Send for the subscribers of another subject. The message keeps its own subject.
func (b *Broker) SendTo(subject string, m *Message) int { return b.route(nil, subject, m) }

// publish passes a message of a client to the subscribers and to the service.
func (b *Broker) publish(from *Conn, m *Message) {
	if !m.startTrace(from) {
		return
	}
	if from.options.Pedantic && !IsLiteral(m.Subject) {
		from.writeLine("-ERR 'Invalid Publish Subject'") // nats-server still routes the message
	}
	if b.MapSubject != nil {
		m.Subject = b.MapSubject(m.Subject)
	}
	received := false
	if !hasEmptyToken(m.Subject) {
		subscribers := b.route(from, m.Subject, m)
		served := b.service.Serve(from, m)
		received = served || subscribers > 0
	}
	if !received && m.Reply != "" && from.options.NoResponders {
		b.sendNoResponders(from, m)
	}
	if m.Trace != nil {
		b.sendTrace(m.Trace)
	}
}

// sendNoResponders tells a client that its request had no receiver.
func (b *Broker) sendNoResponders(to *Conn, request *Message) {
	for sub := range b.matching(request.Reply) {
		if sub.conn == to && sub.queue == "" {
			sub.deliver(Status(request.Reply, "503\r\nNats-Subject: "+request.Subject))
			return
		}
	}
}

// route delivers a message to every plain subscriber of a subject and to one member of each queue
// group, and returns how many received it. from is nil for messages of the service.
func (b *Broker) route(from *Conn, subject string, m *Message) (received int) {
	groups := map[string][]*subscription{}
	for sub := range b.matching(subject) {
		if sub.conn == from && !from.options.Echo {
			m.Trace.addEgress(sub, "Not delivered because of no echo")
		} else if sub.queue != "" {
			groups[sub.queue] = append(groups[sub.queue], sub)
		} else if sub.deliver(m) {
			received++
		}
	}
	for _, members := range groups {
		if deliverToOne(members, m) {
			received++
		}
	}
	return received
}

// deliverToOne delivers a message to a random member of a queue group that is below its limit.
func deliverToOne(members []*subscription, m *Message) bool {
	first := rand.IntN(len(members))
	for i := range members {
		if members[(first+i)%len(members)].deliver(m) {
			return true
		}
	}
	return false
}

// deliver sends a message to the subscriber. It returns false if the subscription has reached its
// limit.
func (sub *subscription) deliver(m *Message) bool {
	m.Trace.addEgress(sub, "")
	if m.OnlyTraced() {
		return true
	}
	sent := sub.sent.Add(1)
	limit := sub.limit.Load()
	if limit > 0 && sent > limit {
		return false
	}
	if sent == limit {
		// The caller holds the broker's lock, and may hold locks that the service needs.
		go sub.conn.broker.unsubscribe(sub)
	}
	sub.conn.writeMessage(sub.id, m)
	return true
}
