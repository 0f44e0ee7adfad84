package server

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/share"
	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// A Sharing is a server for the calls of package share. It has no JetStream API, so it neither
// starts consumers nor keeps them alive.
type Sharing struct {
	holder     share.Holder
	checkOf    func(client net.Conn) share.Check
	listener   net.Listener
	broker     *broker.Broker
	ctx        context.Context // cancelled by Close
	cancel     context.CancelCauseFunc
	goroutines sync.WaitGroup // the accept loop and the calls

	mu    sync.Mutex // guards calls, and orders their start before or after Close
	calls map[callID]*call
}

type callID struct {
	from  *broker.Conn
	reply string
}

// A call is a call in progress.
type call struct {
	stream *io.PipeWriter
	cancel context.CancelFunc
}

// NewSharing serves the connections of a listener until Close. checkOf returns the check of a
// client's writes, or nil.
func NewSharing(db *kv.DB, l net.Listener, checkOf func(client net.Conn) share.Check) *Sharing {
	s := &Sharing{listener: l, checkOf: checkOf, calls: map[callID]*call{}}
	s.holder.DB = db
	s.holder.Configured = func(b *kv.Bucket) { RepublishBucket(db, b) }
	s.broker = broker.New(s, broker.Info{ID: ID, Name: ID})
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.goroutines.Go(s.listen)
	return s
}

// listen accepts connections until Close. No caller could handle an error, so it retries.
func (s *Sharing) listen() {
	accept := func(conn net.Conn) error { return s.broker.Accept(conn, checkDescriptors(conn)) }
	for acceptAll(s.ctx, s.listener, accept) != nil {
		time.Sleep(acceptBackoff)
	}
}

// Serve implements broker.Service. It blocks until the call has read the body, so a client cannot
// send faster than the database writes.
func (s *Sharing) Serve(from *broker.Conn, m *broker.Message) bool {
	id := callID{from, m.Reply}
	switch m.Subject {
	case share.CallSubject:
		s.begin(id)
	case share.DataSubject, share.CancelSubject:
	default:
		return false
	}
	s.mu.Lock()
	c := s.calls[id]
	s.mu.Unlock()
	switch {
	case c == nil: // it has already received its response
	case m.Subject == share.CancelSubject:
		c.cancel()
	default:
		_, _ = c.stream.Write(m.Body) // fails if the call needs no more
	}
	return true
}

// Interest implements broker.Service.
func (*Sharing) Interest(string) {}

// begin starts a call, or rejects it after Close.
func (s *Sharing) begin(id callID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		s.respond(id, share.Rejection(share.ErrStopped))
		return
	}
	if s.calls[id] != nil {
		return
	}
	ctx, cancel := context.WithCancel(s.ctx)
	check := s.checkOf(id.from.Socket())
	r, w := io.Pipe()
	s.calls[id] = &call{stream: w, cancel: cancel}
	s.goroutines.Go(func() {
		select {
		case <-id.from.Done():
			cancel()
		case <-ctx.Done():
		}
		w.CloseWithError(ctx.Err())
	})
	s.goroutines.Go(func() {
		defer cancel()
		response := s.holder.ExecuteWith(ctx, r, check)
		s.mu.Lock()
		delete(s.calls, id)
		s.mu.Unlock()
		s.respond(id, response)
	})
}

func (s *Sharing) respond(id callID, body []byte) {
	s.broker.Send(&broker.Message{Subject: id.reply, Body: body})
}

// Close interrupts the calls in progress, and closes the connections after it has sent the
// responses. So clients learn whether their writes were made.
func (s *Sharing) Close() error {
	s.mu.Lock()
	s.cancel(share.ErrStopped)
	s.mu.Unlock()
	err := s.listener.Close()
	s.goroutines.Wait()
	s.broker.Close()
	s.broker.Wait()
	return err
}
