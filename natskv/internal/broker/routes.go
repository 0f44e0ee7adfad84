package broker

import (
	"iter"
	"strings"
	"sync/atomic"

	"github.com/revkv/kv/internal/subject"
)

const maxSubscriptions = 1 << 17 // of a connection

// A subscription is what a SUB asked for.
type subscription struct {
	conn    *Conn
	id      string
	subject string
	queue   string
	at      int // index in its slice of routes; guarded by Broker.mu
	sent    atomic.Int64
	most    atomic.Int64 // messages in all; 0 if there is no limit
}

// routes finds the subscriptions to a subject. The key is the subject of a subscription, or if that
// has a wildcard, the text before it. So looking up "a.b.c" takes four steps, however many
// subscriptions there are: "", "a.", "a.b." and "a.b.c".
type routes map[string][]*subscription

// subscribe begins a subscription, unless its connection has one with that ID.
func (b *Broker) subscribe(sub *subscription) error {
	defer b.service.Interest(sub.subject) // without the lock
	b.mu.Lock()
	defer b.mu.Unlock()
	switch all := sub.conn.subscriptions; {
	case all[sub.id] != nil:
	case len(all) >= maxSubscriptions:
		return errMaxSubscriptions
	default:
		key := subject.FixedPart(sub.subject)
		all[sub.id], sub.at, b.routes[key] = sub, len(b.routes[key]), append(b.routes[key], sub)
	}
	return nil
}

// unsubscribe ends a subscription, unless it has ended.
func (b *Broker) unsubscribe(sub *subscription) {
	defer b.service.Interest(sub.subject) // without the lock
	b.mu.Lock()
	defer b.mu.Unlock()
	if sub.conn.subscriptions[sub.id] != sub {
		return
	}
	delete(sub.conn.subscriptions, sub.id)
	key := subject.FixedPart(sub.subject)
	subs, last := b.routes[key], len(b.routes[key])-1
	subs[sub.at] = subs[last]
	subs[sub.at].at = sub.at
	subs[last] = nil
	if b.routes[key] = subs[:last]; last == 0 {
		delete(b.routes, key)
	}
}

// matching yields the subscriptions that get the messages of a subject. It holds the lock for reading.
func (b *Broker) matching(subject string) iter.Seq[*subscription] {
	return func(yield func(*subscription) bool) {
		b.mu.RLock()
		defer b.mu.RUnlock()
		for end := range len(subject) + 1 {
			if end > 0 && end < len(subject) && subject[end-1] != '.' {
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

// HasSubscriber reports whether there is a subscription to a subject.
func (b *Broker) HasSubscriber(subject string) bool {
	for range b.matching(subject) {
		return true
	}
	return false
}

// HasLiteralSubscriber reports whether there is a subscription without wildcards to a subject.
func (b *Broker) HasLiteralSubscriber(subject string) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return len(b.routes[subject]) > 0
}

// Match reports whether a subject matches a pattern.
func Match(pattern, text string) bool { return subject.Match(pattern, text) }

// IsPattern reports whether a client may subscribe to a subject.
func IsPattern(subject string) bool {
	tokens := "." + subject + "."
	return !strings.Contains(tokens, "..") && !strings.Contains("."+subject, ".>.") && !strings.ContainsAny(subject, " \t\r\n\f")
}

// IsLiteral reports whether a client may publish to a subject.
func IsLiteral(subject string) bool { return IsPattern(subject) && !HasWildcard(subject) }

// HasWildcard reports whether a token of a subject is a wildcard.
func HasWildcard(text string) bool { return subject.FixedPart(text) != text }
