package onserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A Conn is a connection of the NATS client, which this module does not require. Methods without a
// comment are those of the client.
type Conn interface {
	NewInbox() string
	Publish(subject string, data []byte) error
	IsConnected() bool
	IsClosed() bool
	LastError() error

	// CountReconnects returns how often the connection was restored.
	CountReconnects() uint64
	// Call sends a request, and returns its response.
	Call(ctx context.Context, subject string, body []byte) (*Message, error)
	// Listen subscribes without a limit of pending messages. When the subscription ends, receive gets
	// an empty message.
	Listen(subject string, receive func(*Message)) (unsubscribe func(), err error)
	// APIError returns the client's error for a rejected request.
	APIError(status, code int, description string) error
}

// A Message is a message of the NATS protocol.
type Message struct {
	Subject, Reply string
	Header         Header
	Data           []byte

	// These are zero unless a consumer has delivered the message from a stream.
	Revision uint64
	Created  time.Time
	Number   uint64 // among the deliveries of the consumer, from 1
	Pending  uint64 // about how many follow; it can be too low while the server removes messages
}

// A Stream is the stream of a bucket, for callers that have no cache of it.
type Stream struct {
	Conn    Conn
	API     string        // begins the subjects of the JetStream API, and ends with a dot
	Name    string        // of the stream
	Prefix  string        // precedes the key in the subject of a stored message; can be AnyBucket
	Timeout time.Duration // for a response, unless the context has a deadline

	// Patience is how long a listing that has begun waits during an outage. 0 means until its context
	// is done.
	Patience time.Duration
}

// Error codes with which a cluster rejects a request for a while.
const (
	codeUnavailable      = 10008
	codeNotLeader        = 10009
	codeNoResources      = 10023
	codeTooManyConsumers = 10026 // until an abandoned one is deleted
	codeStreamOffline    = 10118
)

var transientCodes = []int{codeUnavailable, codeNotLeader, codeNoResources, codeTooManyConsumers, codeStreamOffline}

// A rejection is an error response of the JetStream API.
type rejection struct {
	error
	code int
}

func (r *rejection) Unwrap() error { return r.error }

// timeout returns how long a request may take.
func (s *Stream) timeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return s.Timeout
}

// call sends a request of the JetStream API, and decodes its response unless that is nil.
func (s *Stream) call(ctx context.Context, api string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout(ctx))
	defer cancel()
	return s.send(ctx, api, request, response)
}

// send is call without a timeout.
func (s *Stream) send(ctx context.Context, api string, request, response any) (err error) {
	var body []byte
	if request != nil {
		body, err = json.Marshal(request)
	}
	if err != nil {
		return err
	}
	reply, err := s.Conn.Call(ctx, s.API+api, body)
	if err != nil {
		return err
	}
	var failure struct {
		Error *struct {
			Status      int    `json:"code"`
			Code        int    `json:"err_code"`
			Description string `json:"description"`
		}
	}
	if err := json.Unmarshal(reply.Data, &failure); err != nil {
		return fmt.Errorf("response to %s: %w", api, err)
	}
	if e := failure.Error; e != nil {
		return &rejection{s.Conn.APIError(e.Status, e.Code, e.Description), e.Code}
	}
	if response == nil {
		return nil
	}
	return json.Unmarshal(reply.Data, response)
}

// retry repeats an attempt during an outage or an election, for s.Patience. Its timeout grows, in case
// the link is slow.
func (s *Stream) retry(ctx context.Context, attempt func(context.Context) error) error {
	const firstTimeout, maxTimeout, pause = 5 * time.Second, time.Minute, 250 * time.Millisecond
	began := time.Now()
	for timeout := firstTimeout; ; {
		limited, cancel := context.WithTimeout(ctx, timeout)
		err := attempt(limited)
		cancel()
		if err == nil || !s.isTransient(err) || s.Patience > 0 && time.Since(began) >= s.Patience {
			return err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			timeout = min(2*timeout, maxTimeout)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *Stream) isTransient(err error) bool {
	if r, ok := errors.AsType[*rejection](err); ok {
		return slices.Contains(transientCodes, r.code)
	}
	return !s.Conn.IsClosed() && !errors.Is(err, ErrReplaced)
}
