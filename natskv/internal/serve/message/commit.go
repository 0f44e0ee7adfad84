package message

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

var (
	errDryRun    = errors.New("dry run") // aborts a transaction
	errWrongLast = jserr.New(400, jetstream.JSErrCodeStreamWrongLastSequenceConstant, "wrong last sequence")
)

// NeedsTransaction reports whether a message concerns more than its key, so that it has to be
// written with WriteAll.
func (m *Message) NeedsTransaction(cfg *kv.Config) bool {
	return m.hasStreamCondition() || m.rollupPattern(cfg) != "" || m.checkRollup(cfg) != nil
}

// checkRollup rejects a rollup that the bucket does not accept. nats-server does that after it has
// checked the conditions and the ID, so a client can look up an ID without the risk of a write.
func (m *Message) checkRollup(cfg *kv.Config) error {
	switch {
	case m.Rollup == "":
		return nil
	case streamcfg.SettingsOf(cfg).NoRollup:
		return jserr.New(500, jserr.CodeRollup, "rollup not permitted")
	case m.Rollup != jetstream.MsgRollupSubject && m.Rollup != jetstream.MsgRollupAll:
		return jserr.New(500, jserr.CodeRollup, fmt.Sprintf("rollup value invalid: %q", m.Rollup))
	}
	return nil
}

func (m *Message) hasStreamCondition() bool {
	return m.expectedSubject != "" || m.expectedLast != nil || m.LastID != ""
}

func (m *Message) purgesPattern() bool { return m.Operation == kv.Purge && broker.HasWildcard(m.Key) }

// rollupPattern returns the pattern of keys whose older revisions the message removes, or "" if it
// removes no more than the engine's write does.
func (m *Message) rollupPattern(cfg *kv.Config) string {
	switch {
	case m.Rollup == jetstream.MsgRollupAll:
		return ">"
	case m.purgesPattern():
		return m.Key
	case m.Operation != kv.Purge && m.Rollup != "" && rule.KeepsHistory(int(cfg.History)):
		return m.Key
	}
	return ""
}

// WriteAll writes messages atomically, then applies their rollups, and returns the last revision.
func WriteAll(ctx context.Context, b *kv.Bucket, messages ...*Message) (uint64, error) {
	cfg := b.Config()
	rollups := make([]string, len(messages))
	for i, m := range messages {
		rollups[i] = m.rollupPattern(&cfg)
	}
	last, written, err := transact(ctx, b, messages, nil)
	if !written {
		return last, err
	}
	first := last - uint64(len(messages)) + 1
	for i, pattern := range rollups {
		if pattern == "" {
			continue
		}
		if _, err := b.Erase(ctx, pattern, first+uint64(i)-1); err != nil {
			return last, err
		}
	}
	return last, nil
}

// DryRun returns the error that WriteAll would return, without writing the messages.
func DryRun(ctx context.Context, b *kv.Bucket, messages ...*Message) error {
	if len(messages) == 0 {
		return nil
	}
	_, _, err := transact(ctx, b, messages, errDryRun)
	if errors.Is(err, errDryRun) {
		return nil
	}
	return err
}

// transact checks and writes messages in one transaction. If abort is not nil, the transaction
// fails with that error instead of committing.
func transact(ctx context.Context, b *kv.Bucket, messages []*Message, abort error) (last uint64, written bool, err error) {
	// The purge of a pattern leaves one marker. Its key is the pattern on nats-server, and the most
	// recently written matching key here. If no key matches, nothing changes.
	cfg := b.Config()
	if m := messages[0]; len(messages) == 1 && m.purgesPattern() && !m.Conditional && m.checkRollup(&cfg) == nil {
		newest, err := Scan(ctx, b, []string{m.Key}, kv.MetaOnly()).Last()
		if errors.Is(err, jserr.ErrNoMessage) {
			status, err := b.Status(ctx)
			return status.Newest, false, err
		}
		if err != nil {
			return 0, false, err
		}
		m.Key = newest.Key
	}
	last, err = b.Transact(ctx, func(tx *kv.Tx) error {
		inside.KV.KeepEveryWrite(tx)
		if len(messages) > 1 { // in a batch, this condition precedes those on keys
			if err := messages[0].checkExpectedLast(tx, 0); err != nil {
				return err
			}
		}
		for i, m := range messages {
			if err := m.checkAfter(messages[:i]); err != nil {
				return err
			}
			if err := tx.Write(m.Op(&cfg)); err != nil {
				return err
			}
			if err := m.checkStreamConditions(ctx, tx, b, messages[:i]); err != nil {
				return err
			}
			if err := m.checkRollup(&cfg); err != nil {
				return err
			}
		}
		return abort
	})
	return last, err == nil, err
}

// checkAfter rejects a message that must not follow the earlier messages of its batch. Like
// nats-server, it permits neither a condition on a key that the batch has written nor a rollup of
// such a key.
func (m *Message) checkAfter(earlier []*Message) error {
	if len(earlier) == 0 || !m.Conditional && m.Rollup == "" {
		return nil
	}
	repeatsKey := slices.ContainsFunc(earlier, func(other *Message) bool { return other.Key == m.Key })
	switch {
	case m.Conditional && repeatsKey:
		return errWrongLast
	case m.Rollup == jetstream.MsgRollupSubject && repeatsKey:
		return jserr.New(500, jserr.CodeRollup, "batch rollup sub invalid")
	case m.Rollup == jetstream.MsgRollupAll:
		return jserr.New(500, jserr.CodeRollup, "batch rollup all invalid")
	}
	return nil
}

// checkStreamConditions checks the conditions on more than the key of a message. In a batch they
// apply to the state before the batch.
func (m *Message) checkStreamConditions(ctx context.Context, tx *kv.Tx, b *kv.Bucket, earlier []*Message) error {
	if !m.hasStreamCondition() {
		return nil
	}
	// Reading the revision makes every concurrent write conflict with tx, so what is read from b
	// afterwards still holds at the commit, unless it is removed: see dependOn.
	newest := tx.Revision()
	if err := m.checkExpectedSubject(ctx, tx, b, earlier); err != nil {
		return err
	}
	if err := m.checkExpectedLast(tx, len(earlier)); err != nil {
		return err
	}
	return m.checkLastID(ctx, tx, b, newest)
}

// checkExpectedLast checks the condition on the bucket's newest revision, for the message at an
// index of its batch.
func (m *Message) checkExpectedLast(tx *kv.Tx, index int) error {
	if m.expectedLast == nil {
		return nil
	}
	previous := tx.Revision() + uint64(index)
	switch {
	case *m.expectedLast != previous:
		return &kv.RevisionError{Newest: previous, Err: kv.ErrRevisionMismatch}
	case index > 0:
		return errWrongLast // only the first message of a batch may have this condition
	}
	return nil
}

func (m *Message) checkExpectedSubject(ctx context.Context, tx *kv.Tx, b *kv.Bucket, earlier []*Message) error {
	if m.expectedSubject == "" {
		return nil
	}
	for _, other := range earlier {
		if streamcfg.SubjectOf(b.Name(), other.Key) == m.expectedSubject {
			return errWrongLast
		}
	}
	e, err := LastEntry(ctx, b, m.expectedSubject, kv.MetaOnly())
	if err != nil && !errors.Is(err, jserr.ErrNoMessage) {
		return err
	}
	if !rule.IfNewest.Holds(m.Revision, rule.Revision{Number: e.Revision}) {
		return &kv.RevisionError{Newest: e.Revision, Err: kv.ErrRevisionMismatch}
	}
	dependOn(tx, e)
	return nil
}

// dependOn makes tx conflict with the erasure or expiry of an entry that was read from its bucket.
func dependOn(tx *kv.Tx, e kv.Entry) {
	if e.Revision != 0 {
		_, _ = tx.GetAt(e.Key, e.Revision)
	}
}

func (m *Message) checkLastID(ctx context.Context, tx *kv.Tx, b *kv.Bucket, newest uint64) error {
	if m.LastID == "" {
		return nil
	}
	e, err := EntryAt(ctx, b, ">", newest, kv.MetaOnly())
	if err != nil && !errors.Is(err, jserr.ErrNoMessage) {
		return err
	}
	if id := broker.Headers(e.Headers).Get(IDHeader); id != m.LastID {
		return jserr.New(400, jserr.CodeWrongLastMessageID, "wrong last msg ID: "+id)
	}
	dependOn(tx, e)
	return nil
}
