package natskv

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/archive"
	"github.com/revkv/kv/natskv/internal/broker"
	"github.com/revkv/kv/natskv/internal/message"
	"github.com/revkv/kv/natskv/internal/natsgo"
)

// A copySource reads the entries of a bucket together with their headers and deadlines, which
// jetstream.KeyValueEntry does not expose.
type copySource struct {
	jetstream.KeyValue
	handle *natsgo.Handle // nil unless the bucket is one of the client

	ttl      *time.Duration           // of the bucket; nil until it is needed
	expiring map[string]expiringEntry // by key; nil until it is needed
}

// from yields the entries from a revision on that the bucket holds at the time of the call.
func (s *copySource) from(ctx context.Context, revision uint64) entries {
	if s.handle == nil {
		return initialEntries(ctx, s.KeyValue, jetstream.ResumeFromRevision(revision))
	}
	return func(yield func(jetstream.KeyValueEntry, error) bool) {
		if err := s.readMessages(ctx, revision, yield); err != nil {
			yield(nil, err)
		}
	}
}

// readMessages is a watch of the client that keeps the headers. It uses the same kind of consumer,
// and therefore the same permissions.
func (s *copySource) readMessages(ctx context.Context, from uint64, yield func(jetstream.KeyValueEntry, error) bool) error {
	sub, err := s.handle.Push.SubscribeSync(s.handle.ReadPrefix+allKeys,
		nats.BindStream(s.handle.Stream), nats.OrderedConsumer(), nats.StartSequence(from), nats.Context(ctx))
	if err != nil {
		return err
	}
	defer natsgo.StopWatcher(ctx, subscriptionWatcher{sub})
	remaining, err := sub.InitialConsumerPending()
	if err != nil {
		return err
	}
	for ; remaining > 0; remaining-- {
		m, err := sub.NextMsgWithContext(ctx)
		if errors.Is(err, nats.ErrSlowConsumer) { // the ordered consumer fetches the messages again
			remaining++
			continue
		}
		if err != nil {
			return whyClosed(ctx, s.KeyValue)
		}
		e, err := s.entryOf(m)
		if err != nil {
			return err
		}
		if !yield(e, nil) || e.Delta() == 0 {
			break
		}
	}
	return nil
}

// A subscriptionWatcher lets natsgo.StopWatcher stop a subscription.
type subscriptionWatcher struct{ *nats.Subscription }

func (w subscriptionWatcher) Updates() <-chan jetstream.KeyValueEntry { return nil }
func (w subscriptionWatcher) Stop() error                             { return w.Unsubscribe() }

func (s *copySource) entryOf(m *nats.Msg) (*message.Entry, error) {
	meta, err := m.Metadata()
	if err != nil {
		return nil, err
	}
	stored := archive.Message{Subject: m.Subject, Sequence: meta.Sequence.Stream, Time: meta.Timestamp.UnixNano(), Data: m.Data}
	r, _, err := message.RecordOf(s.handle.ReadPrefix, &stored, broker.Headers(m.Header))
	if err != nil {
		return nil, err
	}
	e := message.EntryOf(s.Bucket(), &r)
	e.Delta = meta.NumPending
	return message.Delivered(&e), nil
}

// details returns an entry with the headers that a copy gets. Its Expires is zero unless it has a
// TTL of its own. The result is nil if the entry shows neither.
func (s *copySource) details(ctx context.Context, entry jetstream.KeyValueEntry) (*kv.Entry, error) {
	stored, ok := entry.(message.Detailed)
	if !ok {
		return nil, nil
	}
	e := stored.Details()
	e.Headers = maps.Clone(e.Headers)
	maps.DeleteFunc(e.Headers, func(name string, _ []string) bool { return isProtocolHeader(name) })
	if e.Expires.IsZero() || s.handle != nil {
		return &e, nil
	}
	if s.ttl == nil {
		ttl, err := s.bucketTTL(ctx)
		if err != nil {
			return nil, err
		}
		s.ttl = &ttl
	}
	if e.Expires.Sub(e.Created) == *s.ttl {
		e.Expires = time.Time{}
	}
	return &e, nil
}

// isProtocolHeader reports whether a header instructs a server. In a copy it would act again: a
// repeated message ID, for example, would discard the write.
func isProtocolHeader(name string) bool {
	return strings.HasPrefix(name, "Nats-") || strings.HasPrefix(name, "Revkv-") || name == "KV-Operation"
}

func (s *copySource) bucketTTL(ctx context.Context) (time.Duration, error) {
	status, err := s.Status(ctx)
	if err != nil {
		return 0, err
	}
	return status.TTL(), nil
}

// An expiringEntry is the newest entry of a key, which expires together with the key's history.
type expiringEntry struct {
	revision uint64
	deadline time.Time
}

// expiringEntry returns the newest entry of a key if that has a TTL of its own, or else zero. It
// always returns zero for a bucket of the client, where the history outlives that entry.
func (s *copySource) expiringEntry(ctx context.Context, key string) (expiringEntry, error) {
	if s.handle != nil || s.expiring != nil {
		return s.expiring[key], nil
	}
	s.expiring = map[string]expiringEntry{}
	for newest, err := range initialEntries(ctx, s.KeyValue, jetstream.MetaOnly()) {
		if err != nil {
			return expiringEntry{}, err
		}
		e, err := s.details(ctx, newest)
		if err != nil {
			return expiringEntry{}, err
		}
		if e != nil && !e.Expires.IsZero() {
			s.expiring[e.Key] = expiringEntry{revision: e.Revision, deadline: e.Expires}
		}
	}
	return s.expiring[key], nil
}
