package cluster

import (
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/natskv/internal/replica"
	"github.com/revkv/kv/store"
)

const (
	operationHeader = "KV-Operation"

	// protocolBytes covers the headers that a commit adds to a message, without the key of a guard.
	protocolBytes = 512

	// maxSubject keeps a message within the default max_control_line of a server, which closes the
	// connection otherwise.
	maxSubject = 4096 - 256

	// maxTTL replaces longer TTLs, whose deadlines would overflow on the server.
	maxTTL = 100 * 365 * 24 * time.Hour
)

// message returns the message of a write. Repeated says that the commit has written its key before.
func (p *plan) message(i int, repeated bool) (*nats.Msg, error) {
	w := &p.writes[i]
	m := nats.NewMsg(p.bucket.prefix + w.Key)
	if len(m.Subject) > maxSubject {
		return nil, p.unsupported("a key of %d bytes, the limit on a cluster is %d", len(w.Key), maxSubject-len(p.bucket.prefix))
	}
	if limit := p.bucket.remote.nc.MaxPayload() - protocolBytes - int64(len(w.Key)); int64(len(w.Value)) > limit {
		return nil, &mvcc.Rejection{Index: i, Reason: mvcc.TooLarge, Size: int64(len(w.Value)), Limit: limit}
	}
	if err := p.setValue(m, w); err != nil {
		return nil, err
	}
	expires, err := p.setExpiry(m, w)
	if err != nil {
		return nil, err
	}
	// Without a rollup, the previous value of the key would return when this message expires.
	hasHistory := rule.KeepsHistory(int(p.settings.History))
	removesHistory := rule.EndsHistory(w.Op) || expires && hasHistory
	if removesHistory && repeated && hasHistory {
		return nil, p.unsupported("a purge or a TTL of key %q after another write of it in the same commit", w.Key)
	}
	if removesHistory && !repeated {
		m.Header.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject)
	}
	return m, nil
}

// setValue gives a message the operation, the value and the headers of a write.
func (p *plan) setValue(m *nats.Msg, w *mvcc.Write) error {
	record := store.Record{Operation: w.Flags, Value: w.Value}
	headers, value := record.Split()
	m.Data = value
	for name, values := range headers {
		if strings.HasPrefix(name, "Nats-") || strings.HasPrefix(name, "Revkv-") || name == operationHeader {
			return p.unsupported("the header %q is reserved on a cluster", name)
		}
		if strings.ContainsFunc(name, isInvalidInHeaderName) {
			return p.unsupported("the name of the header %q has a character that the NATS client rejects", name)
		}
		if slices.ContainsFunc(values, func(v string) bool { return v != textproto.TrimString(v) }) {
			return p.unsupported("a value of the header %q begins or ends with white space, which NATS removes", name)
		}
		m.Header[name] = values
	}
	switch w.Op {
	case store.Delete:
		m.Header.Set(operationHeader, "DEL")
	case store.Purge:
		m.Header.Set(operationHeader, "PURGE")
	}
	return nil
}

// isInvalidInHeaderName reports whether a character cannot be in a token of HTTP.
func isInvalidInHeaderName(r rune) bool {
	return r <= ' ' || r > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r)
}

// setExpiry gives a message the TTL or the deadline of a write, and reports whether it has one. A
// server counts whole seconds, so a second header tells copies the exact time.
func (p *plan) setExpiry(m *nats.Msg, w *mvcc.Write) (expires bool, err error) {
	ttl := w.TTL
	if ttl == 0 && w.Op != store.Put {
		ttl = p.settings.DeleteMarkerTTL
	}
	switch {
	case ttl == 0 && w.Deadline == 0:
		return false, nil
	case ttl == 0 && w.Deadline == mvcc.Exempt:
		m.Header.Set(jetstream.MsgTTLHeader, "never")
		return false, nil
	case ttl == 0:
		m.Header.Set(replica.DeadlineHeader, strconv.FormatInt(w.Deadline, 10))
		ttl = max(time.Until(time.Unix(0, w.Deadline)), 1)
	case ttl%time.Second != 0:
		m.Header.Set(replica.DeadlineHeader, "+"+strconv.FormatInt(int64(min(ttl, maxTTL)), 10))
	}
	seconds := (min(ttl, maxTTL) + time.Second - 1).Truncate(time.Second)
	if p.settings.History > 1 && seconds < p.settings.LimitMarkerTTL {
		return false, p.unsupported("a TTL of %v, which a server raises to the LimitMarkerTTL of a bucket with a history", ttl)
	}
	m.Header.Set(jetstream.MsgTTLHeader, seconds.String())
	return true, nil
}

func (p *plan) unsupported(format string, args ...any) error {
	return unsupported(opWrite, p.bucket.name, format, args...)
}
