package natskv

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/adapter"
	"github.com/revkv/kv/natskv/internal/broker"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/message"
	"github.com/revkv/kv/natskv/internal/natsgo"
)

// errPlainWrite says that an entry has to be written with a method of jetstream.KeyValue.
var errPlainWrite = errors.New("the entry has no headers or TTL that the target accepts")

// write writes an entry to the target with its headers and TTL, as far as both buckets allow. It
// returns the new revision.
func (c *copier) write(ctx context.Context, entry jetstream.KeyValueEntry) (uint64, error) {
	e, err := c.source.details(ctx, entry)
	if err != nil {
		return 0, err
	}
	if e != nil {
		revision, err := c.writeDetailed(ctx, c.target, e)
		if !errors.Is(err, errPlainWrite) && !lacksSpace(err) {
			return revision, err
		}
	}
	revision, err := c.writePlain(ctx, entry)
	if err != nil {
		return 0, err
	}
	c.progress.Lost.count(e)
	return revision, nil
}

// spaceCodes are the errors of a server for a message that is too large, and for a full bucket.
var spaceCodes = []jetstream.ErrorCode{
	jetstream.ErrStreamMessageExceedsMaximum.APIError().ErrorCode, jserr.CodeHeaderTooLarge, jserr.CodeStoreFailed,
}

// lacksSpace reports whether a write was rejected for its size, which includes its headers.
func lacksSpace(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	if !ok {
		return errors.Is(err, nats.ErrMaxPayload)
	}
	return slices.Contains(spaceCodes, api.ErrorCode)
}

// writeDetailed writes an entry of copySource.details, or returns errPlainWrite.
func (c *copier) writeDetailed(ctx context.Context, target jetstream.KeyValue, e *kv.Entry) (uint64, error) {
	switch target := target.(type) {
	case *Replica:
		return target.write(ctx, e.Key, func(b jetstream.KeyValue) (uint64, error) { return c.publish(ctx, b, e) })
	case *adapter.Bucket:
		return c.writeLocal(ctx, target, e)
	}
	return c.publish(ctx, target, e)
}

func (c *copier) writeLocal(ctx context.Context, target *adapter.Bucket, e *kv.Entry) (uint64, error) {
	var ttl time.Duration
	if c.keepsTTLs && !e.Expires.IsZero() {
		ttl = max(time.Until(e.Expires), time.Nanosecond)
	}
	if len(e.Headers) == 0 && ttl == 0 {
		return 0, errPlainWrite
	}
	revision, err := adapter.WriteCopy(ctx, target, e, ttl)
	if err != nil {
		return 0, err
	}
	c.progress.Lost.countTTL(e, ttl)
	return revision, nil
}

// publish writes an entry to a bucket of the client.
func (c *copier) publish(ctx context.Context, target jetstream.KeyValue, e *kv.Entry) (uint64, error) {
	if len(e.Headers) == 0 && !c.keepsTTLs {
		return 0, errPlainWrite
	}
	handle := natsgo.HandleOf(target)
	if handle == nil {
		return 0, errPlainWrite
	}
	ttl, err := c.serverTTL(ctx, handle, e)
	if err != nil {
		return 0, err
	}
	if len(e.Headers) == 0 && ttl == 0 || kv.CheckKey(e.Key) != nil {
		return 0, errPlainWrite
	}
	lines := message.AppendStoredLines(nil, e)
	if ttl > 0 {
		lines = message.AppendLine(lines, message.TTLHeader, ttl.String())
	}
	header := broker.ParseHeaders(message.WholeHeader(lines))
	m := &nats.Msg{Subject: handle.WritePrefix + e.Key, Header: nats.Header(header), Data: e.Value}
	ack, err := handle.JetStream.PublishMsg(ctx, m)
	if err != nil {
		return 0, err
	}
	c.progress.Lost.countTTL(e, ttl)
	return ack.Sequence, nil
}

// serverTTL returns the TTL of an entry on the target's server, in whole seconds, or 0.
func (c *copier) serverTTL(ctx context.Context, target *natsgo.Handle, e *kv.Entry) (time.Duration, error) {
	if !c.keepsTTLs {
		return 0, nil
	}
	if c.stream == nil {
		stream, err := target.JetStream.Stream(ctx, target.Stream)
		if err != nil {
			return 0, err
		}
		c.stream = &stream.CachedInfo().Config
	}
	if !c.stream.AllowMsgTTL {
		return 0, nil
	}
	var ttl time.Duration
	if !e.Expires.IsZero() {
		ttl = message.ServerTTL(time.Until(e.Expires))
	}
	if c.stream.MaxMsgsPerSubject == 1 {
		return ttl, nil
	}
	last, err := c.source.expiringEntry(ctx, e.Key)
	if err != nil || e.Revision >= last.revision {
		return ttl, err
	}
	return message.TTLWithin(ttl, time.Until(last.deadline)), nil
}

// count adds what an entry of copySource.details loses without its headers and TTL.
func (l *CopyLosses) count(e *kv.Entry) {
	if e == nil {
		l.Unknown++
		return
	}
	if len(e.Headers) > 0 {
		l.Headers++
	}
	l.countTTL(e, 0)
}

// countTTL counts an entry if it has a TTL of its own, but was written without one.
func (l *CopyLosses) countTTL(e *kv.Entry, written time.Duration) {
	if written == 0 && !e.Expires.IsZero() {
		l.TTLs++
	}
}
