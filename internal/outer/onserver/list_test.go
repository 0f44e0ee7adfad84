package onserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A script is a server that does what a test says, so that it can show what a real one does rarely.
type script struct {
	states    []state // the responses to stream infos; the last one is repeated
	consumers []feed  // likewise

	mu       sync.Mutex
	receive  func(*Message)
	ended    chan struct{}
	requests []consumerConfig
}

type state struct{ messages, last uint64 }

var (
	unavailable    = state{}
	errUnavailable = errors.New("no responders")
)

// A feed is what one consumer does.
type feed struct {
	announced  uint64
	onFollower bool
	send       func(*sender)
}

type sender struct {
	receive   func(*Message)
	ended     <-chan struct{}
	delivered uint64
}

func (s *sender) message(revision uint64, key string, pending uint64) {
	s.delivered++
	s.receive(&Message{Subject: key, Revision: revision, Number: s.delivered, Pending: pending, Created: time.Now()})
}

// wait reports whether the consumer is still in use after a while.
func (s *sender) wait(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.ended:
		return false
	}
}

// idle sends heartbeats from now on.
func (s *sender) idle(position uint64) {
	for s.wait(ListHeartbeat) {
		s.receive(&Message{Header: Header{
			StatusHeader: {statusControl}, lastConsumerHeader: {fmt.Sprint(s.delivered)}, lastStreamHeader: {fmt.Sprint(position)},
		}})
	}
}

func next[T any](list *[]T) T {
	first := (*list)[0]
	if len(*list) > 1 {
		*list = (*list)[1:]
	}
	return first
}

func (*script) NewInbox() string                  { return "inbox" }
func (*script) Publish(string, []byte) error      { return nil }
func (*script) IsConnected() bool                 { return true }
func (*script) IsClosed() bool                    { return false }
func (*script) LastError() error                  { return nil }
func (*script) CountReconnects() uint64           { return 0 }
func (*script) APIError(_, _ int, d string) error { return errors.New(d) }

func (s *script) Listen(_ string, receive func(*Message)) (func(), error) {
	ended := make(chan struct{})
	s.receive, s.ended = receive, ended
	return func() { close(ended) }, nil
}

func (s *script) Call(_ context.Context, subject string, body []byte) (*Message, error) {
	data, err := s.respond(subject, body)
	return &Message{Data: data}, err
}

func (s *script) respond(subject string, body []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case strings.HasPrefix(subject, "STREAM.INFO"):
		now := next(&s.states)
		if now == unavailable {
			return nil, errUnavailable
		}
		const format = `{"config": {"max_msgs_per_subject": 2}, "cluster": {"leader": "a", "replicas": [{}]},
			"state": {"messages": %d, "num_subjects": %[1]d, "last_seq": %[2]d}}`
		return fmt.Appendf(nil, format, now.messages, now.last), nil
	case strings.HasPrefix(subject, "CONSUMER.CREATE"):
		var request struct{ Config consumerConfig }
		err := json.Unmarshal(body, &request)
		s.requests = append(s.requests, request.Config)
		f := next(&s.consumers)
		go f.send(&sender{receive: s.receive, ended: s.ended})
		host := map[bool]string{false: "a", true: "b"}[f.onFollower]
		return fmt.Appendf(nil, `{"num_pending": %d, "cluster": {"leader": %q}}`, f.announced, host), err
	}
	return []byte("{}"), nil
}

func TestListing(t *testing.T) {
	for name, test := range map[string]struct {
		from      uint64
		states    []state
		consumers []feed

		want   string // the messages
		took   time.Duration
		resume uint64 // where the second consumer begins
		err    error
	}{
		"a quiet bucket needs no heartbeat": {
			states: []state{{2, 9}},
			consumers: []feed{{announced: 2, send: func(s *sender) {
				s.message(3, "a", 1)
				s.message(5, "b", 0)
			}}},
			want: "a3 b5",
		},
		"the counts are too low": {
			states: []state{{3, 3}, {2, 3}},
			consumers: []feed{{announced: 1, send: func(s *sender) {
				s.message(1, "a", 0)
				s.message(2, "b", 0)
				s.message(3, "c", 0)
			}}},
			want: "a1 b2 c3",
		},
		"the announced messages are gone": {
			states:    []state{{2, 2}, {0, 2}},
			consumers: []feed{{announced: 2, send: func(s *sender) { s.idle(2) }}},
			took:      ListHeartbeat,
		},
		"a key is overwritten before its turn": {
			states: []state{{2, 2}, {2, 3}},
			consumers: []feed{{announced: 2, send: func(s *sender) {
				s.message(2, "b", 0)
				s.wait(time.Millisecond)
				s.message(3, "a", 0)
			}}},
			want: "b2 a3", took: time.Millisecond,
		},
		"the snapshot has a later revision": {
			states: []state{{2, 2}, {3, 3}},
			consumers: []feed{{announced: 2, send: func(s *sender) {
				s.message(2, "b", 1)
				s.message(3, "a", 0)
			}}},
			want: "b2 a3",
		},
		"a key is overwritten continuously": {
			from: 1, states: []state{{2, 2}, {2, 10}},
			consumers: []feed{{announced: 2, send: func(s *sender) {
				s.message(2, "b", 0)
				for revision := uint64(10); s.wait(50 * time.Millisecond); revision += 10 {
					s.message(revision, "a", 0)
				}
			}}},
			want: "b2 a50 a60", took: 50*time.Millisecond + HotGrace,
		},
		"the count of a snapshot stays too low": {
			states: []state{{3, 3}, {3, 5}},
			consumers: []feed{
				{announced: 3, send: func(s *sender) {
					s.message(3, "b", 0)
					for revision := uint64(5); s.wait(HotGrace); revision += 2 {
						s.message(revision, "c", 0)
					}
				}},
				{announced: 1, send: func(s *sender) {
					s.message(99, "a", 0)
					s.idle(99)
				}},
			},
			want: "b3 c5 a99", took: HotGrace + ListHeartbeat, resume: 6,
		},
		"later writes do not matter if every message has arrived": {
			from: 1, states: []state{{2, 5}, {2, 99}},
			consumers: []feed{{announced: 2, send: func(s *sender) {
				s.message(2, "a", 1)
				s.message(5, "b", 9)
			}}},
			want: "a2 b5",
		},
		"JetStream stops": {
			states:    []state{{2, 2}, unavailable},
			consumers: []feed{{announced: 2, send: func(s *sender) { s.message(1, "a", 1) }}},
			want:      "a1", took: maxSilence + 10*time.Second, err: errUnavailable,
		},
		"the writers are faster": {
			from: 1, states: []state{{2, 2}, {2, 10}},
			consumers: []feed{{announced: 2, send: func(s *sender) {
				s.message(2, "b", 1)
				for revision := uint64(10); s.wait(time.Second); revision += 10 {
					s.message(revision, "c", 1)
				}
			}}},
			want: "b2", took: minCatchUp + time.Second, err: errOutpaced,
		},
		"a member lags": {
			states: []state{{4, 4}},
			consumers: []feed{
				{announced: 1, onFollower: true, send: func(s *sender) {
					s.message(1, "a", 0)
					s.idle(1)
				}},
				{announced: 3, send: func(s *sender) {
					s.message(2, "b", 2)
					s.message(3, "c", 1)
					s.message(4, "b", 0)
				}},
			},
			want: "a1 c3 b4", took: ListHeartbeat, resume: 2,
		},
		"every member lags": {
			states:    []state{{4, 4}},
			consumers: []feed{{onFollower: true, send: func(s *sender) { s.idle(1) }}},
			took:      maxStall, resume: 2, err: errStalled,
		},
		"a message is lost": {
			from: 1, states: []state{{3, 3}},
			consumers: []feed{
				{announced: 3, send: func(s *sender) {
					s.message(1, "a", 2)
					s.delivered++
					s.message(3, "c", 0)
				}},
				{announced: 2, send: func(s *sender) {
					s.message(2, "b", 1)
					s.message(3, "c", 0)
				}},
			},
			want: "a1 b2 c3", resume: 2,
		},
		"the server of the consumer stops": {
			from: 1, states: []state{{2, 2}},
			consumers: []feed{
				{announced: 2, send: func(s *sender) { s.message(1, "a", 1) }},
				{announced: 1, send: func(s *sender) { s.message(2, "b", 0) }},
			},
			want: "a1 b2", took: maxSilence, resume: 2,
		},
		"the bucket is restored": {
			states:    []state{{2, 2}, {1, 1}},
			consumers: []feed{{announced: 2, send: func(s *sender) { s.message(1, "a", 1) }}},
			want:      "a1", took: maxSilence + maxBehind + 250*time.Millisecond, err: ErrReplaced,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := &script{states: test.states, consumers: test.consumers}
				stream := &Stream{Conn: server, Timeout: time.Second, Patience: 10 * time.Second}
				began := time.Now()
				var listed []string
				var failure error
				for m, err := range stream.List(t.Context(), Query{Pattern: ">", From: test.from}) {
					failure = err
					if err == nil {
						listed = append(listed, fmt.Sprint(m.Subject, m.Revision))
					}
				}
				require.ErrorIs(t, failure, test.err)
				assert.Equal(t, test.want, strings.Join(listed, " "))
				assert.Equal(t, test.took, time.Since(began))
				if test.resume == 0 {
					assert.Len(t, server.requests, 1)
					return
				}
				assert.Equal(t, test.resume, server.requests[1].Start)
			})
		})
	}
}

func TestPurgesTimeOutOnlyAfterASilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout, answered = time.Second, 5
		began := time.Now()
		errs := SendPurges(t.Context(), answered+1, timeout, func(ctx context.Context, i int) error {
			var response <-chan time.Time
			if i < answered {
				response = time.After(time.Duration(i+1) * timeout / 2)
			}
			select {
			case <-response:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		assert.Equal(t, append(make([]error, answered), context.DeadlineExceeded), errs)
		assert.Equal(t, answered*timeout/2+timeout, time.Since(began))
	})
}

// In an errgroup, the cause of a context can be the timeout of another task.
func TestCancelledPurgesAreNoTimeout(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(context.DeadlineExceeded)
	errs := SendPurges(ctx, 1, time.Hour, func(ctx context.Context, _ int) error { return ctx.Err() })
	assert.Equal(t, []error{context.Canceled}, errs)
}
