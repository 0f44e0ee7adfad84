package onserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revkv/kv"
)

// While a NATS client reconnects, it buffers what it is asked to send. It sends that buffer to the
// next server, however long ago the calls have failed, and a write from the buffer then replaces
// newer values. So a write must not reach the client during an outage.

const reconnectPoll = 10 * time.Millisecond

var errInterrupted = errors.New("the connection was interrupted before the write could be repeated")

// A Connection is that of a NATS client.
type Connection interface {
	IsReconnecting() bool
	IsClosed() bool
}

// AwaitConnection waits while a client reconnects. The timeout applies if ctx has no deadline.
func AwaitConnection(ctx context.Context, conn Connection, timeout time.Duration) error {
	if !conn.IsReconnecting() {
		return nil
	}
	ctx, cancel := withDefaultTimeout(ctx, timeout)
	defer cancel()
	for conn.IsReconnecting() {
		select {
		case <-time.After(reconnectPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Unbuffered calls write when the client is connected, with a context that keeps its requests out of
// the client's buffer. The timeout applies if ctx has no deadline.
//
// If a request was sent and has got no response, the error also matches kv.ErrOutcomeUnknown. A server
// that has only stalled can still apply that write, even after a later one through another server.
// unanswered are the errors with which the client stops waiting before ctx is done.
func Unbuffered(ctx context.Context, conn Connection, timeout time.Duration, write func(context.Context) error, unanswered ...error) error {
	ctx, cancel := withDefaultTimeout(ctx, timeout) // or the client would derive a context of its own
	defer cancel()
	if err := AwaitConnection(ctx, conn, timeout); err != nil {
		return err
	}
	canSend := ctx.Err() == nil && !conn.IsClosed()
	connected, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	err := write(&connectedContext{connected, interrupt, conn})
	isErr := func(target error) bool { return errors.Is(err, target) }
	switch {
	case errors.Is(err, context.Canceled) && context.Cause(connected) == errInterrupted:
		return fmt.Errorf("%w: %w", kv.ErrNotWritten, errInterrupted)
	case err != nil && canSend && (errors.Is(err, ctx.Err()) || slices.ContainsFunc(unanswered, isErr)):
		return fmt.Errorf("%w: %w", kv.ErrOutcomeUnknown, err)
	}
	return err
}

// A connectedContext cancels itself if it is consulted while the client reconnects.
//
// A server that shuts down first reports that no stream responds, and then closes the connection.
// The client repeats such a request after a pause, which would put it into the buffer. But it calls
// Err just before each request.
type connectedContext struct {
	context.Context
	interrupt context.CancelCauseFunc
	conn      Connection
}

func (c *connectedContext) Err() error {
	if c.Context.Err() == nil && c.conn.IsReconnecting() {
		c.interrupt(errInterrupted)
	}
	return c.Context.Err()
}

func withDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}
