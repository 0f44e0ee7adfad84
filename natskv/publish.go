package natskv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/broker"
)

// publish writes a message to the key that its subject names, as BUCKET.KEY. It reports whether
// there is such a bucket. The answer follows when the write is durable. Writes that the connection
// sends until then are accepted in order and share a sync.
func (a *api) publish(from *broker.Conn, subject string, in *broker.Message) bool {
	ctx := context.Background()
	name, key, hasKey := strings.Cut(subject, ".")
	b, err := a.lookUp(ctx, name)
	if err != nil || !hasKey {
		return false
	}
	cfg := b.Config()
	if settingsOf(&cfg).NoDots && strings.Contains(key, ".") {
		return false
	}
	m := &message{write: write{key: key, value: bytes.Clone(in.Body), header: len(in.Header), anyKey: true}}
	m.parse(broker.ParseHeaders(in.Header))
	reply, trace, onlyTrace := in.Reply, in.Trace, in.OnlyTraced()
	if m.get(batchHeader) != "" && !onlyTrace {
		a.answer(reply, a.stream(b).addToBatch(ctx, from, m))
		return true
	}
	var ids *messageIDs // that have the ID of the message, while it is written
	var known uint64
	if err = m.check(ctx, b, &cfg); err == nil && m.get(idHeader) != "" {
		ids = &a.stream(b).ids
		if known, err = ids.claim(ctx, b, m); known > 0 || err != nil {
			ids = nil
		}
	}
	done := func(revision uint64, err error) {
		if ids != nil {
			ids.release(revision, m)
		}
		if trace != nil {
			trace.Add("js", "stream", streamPrefix+name, "subject", subjectPrefix+subject, "error", errorText(err))
		}
		switch {
		case reply == "" || onlyTrace && err == nil:
		case known > 0:
			a.answer(reply, acknowledgement(name, known, `,"duplicate":true`, err))
		default:
			a.answer(reply, acknowledgement(name, revision, "", err))
		}
	}
	switch {
	case err != nil:
		done(0, err)
	case known > 0:
		m.lastID = "" // a server checks the other conditions before the ID
		done(writeAll(ctx, b, true, m))
	case trace != nil || m.isConditional() || m.older(&cfg) != "": // the connection waits for the disk
		from.Writing.Wait() // the conditions are for the state behind earlier messages
		done(writeAll(ctx, b, onlyTrace, m))
	default:
		size := int64(m.size() + 8<<10) // with the request itself
		_ = a.writes.Acquire(ctx, size) // ctx does not end
		from.Writing.Add(1)
		b.Submit(ctx, m.op(&cfg), func(revision uint64, err error) {
			a.writes.Release(size)
			from.Writing.Done()
			done(revision, err)
		})
	}
	return true
}

// get returns the value of a header that belongs to the entry, or "".
func (m *message) get(name string) string { return broker.Headers(m.headers).Get(name) }

// older returns the pattern of the older messages that this one replaces, besides those that a write removes anyway, or "".
func (m *message) older(cfg *kv.Config) string {
	switch {
	case m.rollup == jetstream.MsgRollupAll:
		return ">"
	case m.operation == kv.Purge && broker.HasWildcard(m.key), m.operation != kv.Purge && m.rollup != "" && cfg.History > 1:
		return m.key
	}
	return ""
}

var errOnlyChecked = errors.New("nothing is written")

// writeAll writes messages together, removes the older ones that they replace, and returns the last revision. With
// onlyCheck it writes nothing, and returns 0.
func writeAll(ctx context.Context, b *kv.Bucket, onlyCheck bool, messages ...*message) (last uint64, err error) {
	cfg, older := b.Config(), make([]string, len(messages))
	for i, m := range messages {
		older[i] = m.older(&cfg)
	}
	// A purge of a pattern leaves a single marker. On a server it has the pattern as key, and here the newest of the keys. If no
	// key matches, nothing changes.
	if m := messages[0]; len(messages) == 1 && m.operation == kv.Purge && !m.conditional && broker.HasWildcard(m.key) {
		newest, err := scan(ctx, b, []string{m.key}, kv.MetaOnly()).last()
		if errors.Is(err, errNoMessage) {
			st, err := b.Status(ctx)
			return st.Newest, err
		} else if err != nil {
			return 0, err
		}
		m.key = newest.Key
	}
	last, err = b.Transact(ctx, func(tx *kv.Tx) error {
		for i, m := range messages {
			if err := cmp.Or(tx.Write(m.op(&cfg)), m.evaluate(ctx, tx, b, messages[:i])); err != nil {
				return err
			}
		}
		if onlyCheck {
			return errOnlyChecked
		}
		return nil
	})
	if errors.Is(err, errOnlyChecked) {
		return 0, nil
	}
	for i, pattern := range older {
		if err == nil && pattern != "" {
			_, err = b.Erase(ctx, pattern, last-uint64(len(messages)-i))
		}
	}
	return last, err
}

// acknowledgement returns the answer to a write. One that is accepted can have more fields.
func acknowledgement(bucket string, revision uint64, more string, err error) []byte {
	if err != nil {
		return fmt.Appendf(nil, `{"error":%s,"stream":"%s%s","seq":0}`, broker.JSON(apiErrorOf(writeError(err))), streamPrefix, bucket)
	}
	return fmt.Appendf(make([]byte, 0, 64), `{"stream":"%s%s","seq":%d%s}`, streamPrefix, bucket, revision, more)
}
