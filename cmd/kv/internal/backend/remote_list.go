package backend

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// Entries implements [Bucket]. It holds all entries in memory to sort them.
func (b *Remote) Entries(ctx context.Context, pattern string, opts ...kv.ListOption) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		newest := map[string]kv.Entry{} // a key can change during the watch
		for e, err := range b.Watch(ctx, Watch{Pattern: pattern, MetaOnly: len(opts) > 0}) {
			if err != nil {
				yield(kv.Entry{}, err)
				return
			}
			newest[e.Key] = e
		}
		for _, key := range slices.Sorted(maps.Keys(newest)) {
			if e := newest[key]; e.Operation == kv.Put && !yield(e, nil) {
				return
			}
		}
	}
}

// Keys implements [Bucket].
func (b *Remote) Keys(ctx context.Context, pattern string, _ ...kv.ListOption) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for e, err := range b.Entries(ctx, pattern, kv.MetaOnly()) {
			if !yield(e.Key, err) {
				return
			}
		}
	}
}

// list is [onserver.Stream.List]. It includes hidden entries.
func (b *Remote) list(ctx context.Context, q onserver.Query) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		// The requests of the check are too dear for a single key.
		if strings.ContainsAny(q.Pattern, "*>") || !subjectsOf(b.StreamConfig()).CanHoldKeys() {
			if err := b.checkListable(ctx, q.Pattern); err != nil {
				yield(kv.Entry{}, err)
				return
			}
		}
		for m, err := range b.onServer().List(ctx, q) {
			if err != nil {
				yield(kv.Entry{}, b.streamError("watch", err))
				return
			}
			if !yield(b.listedEntry(m), nil) {
				return
			}
		}
	}
}

func (b *Remote) listedEntry(m *onserver.Message) kv.Entry {
	return b.recordedEntry(&jetstream.RawStreamMsg{
		Subject: m.Subject, Header: nats.Header(m.Header), Data: m.Data, Sequence: m.Revision, Time: m.Created,
	})
}

// streamError converts an error of [onserver.Stream] to that of the engine. It returns nil for nil.
func (b *Remote) streamError(op string, err error) error {
	switch {
	case errors.Is(err, onserver.ErrReplaced):
		return &kv.BucketError{Op: op, Bucket: b.Name(), Reason: err.Error(), Err: kv.ErrBucketDeleted}
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return &kv.BucketError{Op: op, Bucket: b.Name(), Err: kv.ErrBucketDeleted}
	case errors.Is(err, nats.ErrConnectionClosed):
		return fmt.Errorf("%w: %w", errDisconnected, err)
	}
	return b.server.bucketError(op, b.Name(), err)
}

// History implements [Bucket].
func (b *Remote) History(ctx context.Context, key string) ([]kv.Entry, error) {
	const op = "history"
	if err := b.checkKey(op, key); err != nil {
		return nil, err
	}
	count, err := b.onServer().Count(ctx, key)
	if err != nil {
		return nil, b.server.bucketError(op, b.Name(), err)
	}
	list, err := b.getRevisions(ctx, key, count)
	if err == nil && len(list) < count {
		list, err = b.listRevisions(ctx, key)
	}
	if err != nil {
		return nil, err
	}
	if len(list) == 0 || b.isHidden(list[len(list)-1]) {
		return nil, b.keyError(op, key, 0, jetstream.ErrKeyNotFound)
	}
	list = slices.DeleteFunc(list, b.isHidden)
	for i := range list {
		list[i].Delta = uint64(len(list) - 1 - i)
	}
	return list, nil
}

// getRevisions requests the n revisions of a key one by one, which costs the server less than a
// consumer, and needs no permission for one. It repeats a request that a mirror or a member that lags
// may have answered, and returns fewer if that keeps happening.
func (b *Remote) getRevisions(ctx context.Context, key string, n int) (list []kv.Entry, _ error) {
	const maxMisses = 64
	for from, misses := uint64(1), 0; len(list) < n && misses < maxMisses; {
		msg, err := b.stream.GetMsg(ctx, from, jetstream.WithGetMsgSubject(b.filter(key)))
		if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && b.isFromMirror(msg) {
			misses++
			continue
		}
		if err != nil {
			return nil, b.keyError("history", key, from, err)
		}
		list = append(list, b.recordedEntry(msg))
		from = msg.Sequence + 1
		misses = 0
	}
	return list, nil
}

// isFromMirror reports whether another stream has answered a direct get. A server appends its name.
func (b *Remote) isFromMirror(msg *jetstream.RawStreamMsg) bool {
	names := msg.Header.Values(jetstream.StreamHeader)
	return b.StreamConfig().AllowDirect && len(names) > 0 && names[len(names)-1] != streamName(b.Name())
}

// listRevisions returns the revisions of a key through a consumer.
func (b *Remote) listRevisions(ctx context.Context, key string) (list []kv.Entry, _ error) {
	for e, err := range b.list(ctx, onserver.Query{Pattern: key, From: 1}) {
		if err != nil {
			return nil, err
		}
		list = append(list, e)
	}
	if depth := int(b.opened.History()); depth > 0 && len(list) > depth { // the key is being overwritten
		return list[len(list)-depth:], nil
	}
	return list, nil
}

// existing returns the newest revision of a key that is known to have one.
func (b *Remote) existing(ctx context.Context, op, key string) (kv.Entry, error) {
	e, notFound := b.message(ctx, op, key, 0)
	if !errors.Is(notFound, kv.ErrKeyNotFound) {
		return e, notFound
	}
	for e, err := range b.list(ctx, onserver.Query{Pattern: key, MetaOnly: true}) { // a mirror may have responded
		return e, err
	}
	return e, notFound
}
