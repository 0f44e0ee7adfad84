// Package keepttl lets an Update of a jetstream.KeyValue keep the deadline of a key's own TTL.
//
// That method has no options, and a wrapper must see every call. So the request travels in the context.
// The buckets of this module obey it. A bucket of the NATS client cannot, so [Update] reads the
// deadline from its stream and publishes the message itself.
package keepttl

import (
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/store"
)

// ErrExpired means that the deadline has passed, although the server still holds the value. A server
// counts whole seconds, and can raise a short TTL, so writing the value again would extend its life.
var ErrExpired = errors.New("natskv: the value has expired")

// A Keeper is a field of each bucket whose Update obeys [Request], or passes it to [Update].
type Keeper struct{}

type requestKey struct{}

// Request returns a context in which the Update that replaces an entry keeps its deadline.
func Request(ctx context.Context, old jetstream.KeyValueEntry) context.Context {
	return context.WithValue(ctx, requestKey{}, old)
}

// Requested returns the entry of Request if it has a revision, and else nil.
func Requested(ctx context.Context, revision uint64) jetstream.KeyValueEntry {
	if old, ok := ctx.Value(requestKey{}).(jetstream.KeyValueEntry); ok && old.Revision() == revision {
		return old
	}
	return nil
}

// Update is b.Update, and obeys [Request]. Only a bucket of the client that allows a TTL for each key
// pays requests for that. Through another module's wrapper of such a bucket, it rejects a key with a
// deadline: the wrapper can transform keys and values, and must not be bypassed.
func Update(ctx context.Context, b jetstream.KeyValue, key string, value []byte, revision uint64) (uint64, error) {
	old := Requested(ctx, revision)
	if old == nil {
		return b.Update(ctx, key, value, revision)
	}
	inner, isKeeper := natsgo.Unwrap(b, old.Bucket(), reflect.TypeFor[Keeper]())
	h := natsgo.HandleOf(inner)
	if h == nil && !isKeeper && natsgo.IsOfClient(old) {
		if err := checkHiddenBucket(ctx, b); err != nil {
			return 0, err
		}
	}
	isWrapped := !natsgo.IsOfClient(b)
	if h != nil && !isWrapped && h.JetStream.Conn().ConnectedServerName() == onserver.OwnServerName {
		// Its program can give deadlines to the keys of any bucket, and it keeps them exactly.
		header := nats.Header{onserver.DeadlineHeader: {onserver.KeepDeadline}}
		return publish(ctx, h, &nats.Msg{Subject: h.WritePrefix + key, Header: header, Data: value}, revision)
	}
	if h == nil || !h.Opened.CachedInfo().Config.AllowMsgTTL {
		return b.Update(ctx, key, value, revision)
	}
	deadline, err := readDeadline(ctx, h, key, revision, isWrapped)
	switch {
	case err != nil:
		return 0, err
	case deadline.IsZero():
		return b.Update(ctx, key, value, revision)
	case isWrapped:
		return 0, errWrapped("a key with a TTL")
	}
	return publishUntil(ctx, h, &nats.Msg{Subject: h.WritePrefix + key, Data: value}, revision, deadline)
}

func errWrapped(what string) error {
	return jserr.Unsupported("Edit of "+what+" through a wrapper",
		"a wrapper cannot pass a deadline on; edit the bucket without it, or call Update to make the value permanent")
}

// checkHiddenBucket returns an error if a wrapper hides a bucket whose keys can have deadlines.
func checkHiddenBucket(ctx context.Context, b jetstream.KeyValue) error {
	status, err := b.Status(ctx)
	if err == nil && status.LimitMarkerTTL() > 0 {
		return errWrapped("a bucket with a LimitMarkerTTL")
	}
	return err
}

// readDeadline returns the own deadline of the newest revision of a key, or the zero time.
func readDeadline(ctx context.Context, h *natsgo.Handle, key string, revision uint64, isWrapped bool) (time.Time, error) {
	var m *jetstream.RawStreamMsg
	var err error
	if isWrapped { // the stream can have another key
		m, err = h.Opened.GetMsg(ctx, revision)
	} else { // this needs the same permission as Get
		m, err = h.Opened.GetLastMsgForSubject(ctx, h.ReadPrefix+key)
	}
	if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && m.Sequence != revision {
		return time.Time{}, jetstream.ErrKeyExists // a conflict
	}
	if err != nil {
		return time.Time{}, err
	}
	return onserver.Header(m.Header).OwnDeadline(m.Time, h.Opened.CachedInfo().Config.MaxAge), nil
}

// publishUntil writes a value that expires at a deadline, if its key is at a revision. The earlier values
// expire no later, so it needs no rollup.
func publishUntil(ctx context.Context, h *natsgo.Handle, m *nats.Msg, revision uint64, deadline time.Time) (uint64, error) {
	stream, err := h.JetStream.Stream(ctx, h.Stream) // only the server's clock says how much time remains
	if err != nil {
		return 0, err
	}
	now := stream.CachedInfo().TimeStamp
	if !deadline.After(now) {
		return 0, ErrExpired
	}
	header := onserver.Header{}
	if err := header.SetWrite(&kv.Config{}, onserver.Write{Op: store.Put, Deadline: deadline.UnixNano()}, now); err != nil {
		return 0, err
	}
	m.Header = nats.Header(header)
	return publish(ctx, h, m, revision)
}

func publish(ctx context.Context, h *natsgo.Handle, m *nats.Msg, revision uint64) (uint64, error) {
	ack, err := h.JetStream.PublishMsg(ctx, m, jetstream.WithExpectLastSequencePerSubject(revision))
	if err != nil {
		return 0, err
	}
	return ack.Sequence, nil
}
