package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// StreamOf returns a stream for listings and purges without a replica. The prefix precedes the key in
// the subjects of its messages.
func StreamOf(js jetstream.JetStream, name, prefix string) *onserver.Stream {
	options := js.Options()
	return &onserver.Stream{
		Conn: ConnOf(js.Conn()), API: APIPrefix(options) + ".", Timeout: options.DefaultTimeout,
		Name: name, Prefix: prefix,
	}
}

// ClientError returns the error for users in place of one of a stream, and nil for nil.
func ClientError(err error) error {
	switch {
	case errors.Is(err, onserver.ErrReplaced):
		return fmt.Errorf("%v: %w", err, kv.ErrBucketDeleted)
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return jetstream.ErrStreamNotFound
	}
	return err
}

// ConnOf returns a connection as package onserver needs it.
func ConnOf(nc *nats.Conn) onserver.Conn { return conn{nc} }

type conn struct{ *nats.Conn }

func (c conn) CountReconnects() uint64 { return c.Stats().Reconnects }

func (c conn) Call(ctx context.Context, subject string, body []byte) (*onserver.Message, error) {
	reply, err := c.RequestWithContext(ctx, subject, body)
	if err != nil {
		return nil, err
	}
	return received(reply), nil
}

func (c conn) Listen(subject string, receive func(*onserver.Message)) (unsubscribe func(), err error) {
	sub, err := c.Subscribe(subject, func(m *nats.Msg) { receive(received(m)) })
	if err != nil {
		return nil, err
	}
	sub.SetClosedHandler(func(string) { receive(new(onserver.Message)) })
	return func() { _ = sub.Unsubscribe() }, sub.SetPendingLimits(-1, -1) // both fail only after Close
}

func (conn) APIError(status, code int, description string) error {
	return &jetstream.APIError{Code: status, ErrorCode: jetstream.ErrorCode(code), Description: description}
}

func received(m *nats.Msg) *onserver.Message {
	r := &onserver.Message{Subject: m.Subject, Reply: m.Reply, Header: onserver.Header(m.Header), Data: m.Data}
	if meta, err := m.Metadata(); err == nil {
		r.Revision = meta.Sequence.Stream
		r.Created = meta.Timestamp
		r.Number = meta.Sequence.Consumer
		r.Pending = meta.NumPending
	}
	return r
}
