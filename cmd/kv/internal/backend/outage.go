package backend

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
)

var errInterrupted = errors.New("the connection to the server is interrupted")

func (directory) Outage() (isFinal bool, _ error) { return false, nil }

func (directory) WhileConnected(ctx context.Context, read func(context.Context) error) error {
	return read(ctx)
}

func (directory) AwaitClosed(context.Context) bool { return false }

// Outage implements [Backend]. A request would wait for its timeout instead, and could be sent long
// afterwards.
func (s *Server) Outage() (isFinal bool, _ error) {
	if s.conn.IsConnected() {
		return false, nil
	}
	if !s.conn.IsClosed() {
		return false, errInterrupted
	}
	for _, rejection := range []error{nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired} {
		if errors.Is(s.conn.LastError(), rejection) {
			return true, errors.New("the server has rejected the credentials")
		}
	}
	return true, s.connectionError()
}

// WhileConnected implements [Backend].
func (s *Server) WhileConnected(ctx context.Context, read func(context.Context) error) error {
	lost := s.conn.StatusChanged(nats.RECONNECTING, nats.DISCONNECTED, nats.CLOSED)
	defer s.conn.RemoveStatusListener(lost) // closes it
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		<-lost
		cancel(errInterrupted)
	}()
	err := read(ctx)
	if err != nil && context.Cause(ctx) == errInterrupted {
		return errInterrupted
	}
	return err
}

// AwaitClosed implements [Backend].
func (s *Server) AwaitClosed(ctx context.Context) bool {
	closed := s.conn.StatusChanged(nats.CLOSED)
	if !s.conn.IsClosed() {
		select {
		case <-closed:
		case <-ctx.Done():
		}
	}
	return s.conn.IsClosed()
}
