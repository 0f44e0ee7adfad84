package cluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// This file sends raw messages to a server, for server_test.go.

// responseTimeout is how long a stream waits before it considers a response lost.
const responseTimeout = 10 * time.Second

// A stream is the stream of a new bucket.
type stream struct {
	*network
	t         *testing.T
	config    jetstream.KeyValueConfig
	disturbed bool // a request has failed for a reason that is not under test
}

// observe returns the result of an experiment on a new bucket. A loaded machine can cause an
// election, so the experiment is repeated if a response was lost or the leader has changed.
func observe[T any](t *testing.T, c *network, cfg jetstream.KeyValueConfig, experiment func(*stream) T) T {
	t.Helper()
	for ctx := patient(t); ; {
		require.NoError(t, ctx.Err(), "every attempt was disturbed")
		cfg.Bucket, cfg.Replicas = rand.Text(), len(c.Nodes)
		eventually(t, func(ctx context.Context) error { return errorOf(c.js.CreateKeyValue(ctx, cfg)) })
		leader := c.leader(t, cfg.Bucket)
		s := &stream{network: c, t: t, config: cfg}
		result := experiment(s)
		stable := c.leader(t, cfg.Bucket) == leader
		deleteBucket(t, c.js, cfg.Bucket)
		if stable && !s.disturbed {
			return result
		}
	}
}

// allow enables atomic batches, and optionally TTLs of messages.
func (s *stream) allow(ttl bool) {
	cfg := s.info(s.t, s.config.Bucket).Config
	cfg.AllowAtomicPublish = true
	cfg.AllowMsgTTL = cfg.AllowMsgTTL || ttl
	eventually(s.t, func(ctx context.Context) error { return errorOf(s.js.UpdateStream(ctx, cfg)) })
}

var headerNames = map[string]string{
	"rev": jetstream.ExpectedLastSubjSeqHeader, "of": jetstream.ExpectedLastSubjSeqSubjHeader,
	"last": jetstream.ExpectedLastSeqHeader, "last-id": jetstream.ExpectedLastMsgIDHeader, "id": jetstream.MsgIDHeader,
	"op": "KV-Operation", "rollup": jetstream.MsgRollup, "ttl": jetstream.MsgTTLHeader, "commit": "Nats-Batch-Commit",
	"batch": "Nats-Batch-Id", "seq": "Nats-Batch-Sequence",
}

// message builds a message from a key and headers, as in "a rev=1 of=b".
func message(bucket, text string) *nats.Msg {
	fields := strings.Fields(text)
	m := nats.NewMsg("$KV." + bucket + "." + fields[0])
	m.Data = []byte("v")
	for _, field := range fields[1:] {
		name, value, _ := strings.Cut(field, "=")
		if name == "of" {
			value = "$KV." + bucket + "." + value
		}
		m.Header.Set(headerNames[name], value)
	}
	return m
}

// send publishes one message, or several that are separated by ";" as a batch, and returns the answer.
func (s *stream) send(text string) string {
	parts := strings.Split(text, ";")
	last := len(parts) - 1
	if last == 0 {
		return s.pipeline(text)[0]
	}
	id := rand.Text()
	for i, part := range parts[:last] {
		m := message(s.config.Bucket, fmt.Sprintf("%s batch=%s seq=%d", part, id, i+1))
		require.NoError(s.t, s.js.Conn().PublishMsg(m))
	}
	return s.pipeline(fmt.Sprintf("%s batch=%s seq=%d commit=1", parts[last], id, last+1))[0]
}

// pipeline publishes messages without waiting in between, and returns their answers.
func (s *stream) pipeline(texts ...string) []string {
	nc := s.js.Conn()
	inbox := nc.NewInbox() + "."
	sub, err := nc.SubscribeSync(inbox + "*")
	require.NoError(s.t, err)
	defer sub.Unsubscribe()
	for i, text := range texts {
		m := message(s.config.Bucket, text)
		m.Reply = fmt.Sprint(inbox, i)
		require.NoError(s.t, nc.PublishMsg(m))
	}
	answers := make([]string, len(texts))
	for range texts {
		reply := s.next(sub)
		if reply == nil {
			break
		}
		i, err := strconv.Atoi(strings.TrimPrefix(reply.Subject, inbox))
		require.NoError(s.t, err)
		answers[i] = answer(reply)
	}
	return answers
}

// next returns the next response, or nil after a disturbance.
func (s *stream) next(sub *nats.Subscription) *nats.Msg {
	if s.disturbed {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), responseTimeout)
	defer cancel()
	m, err := sub.NextMsgWithContext(ctx)
	s.disturbed = err != nil
	return m
}

// tail returns the sequences of all messages, from one direct get.
func (s *stream) tail() (sequences []int) {
	nc := s.js.Conn()
	sub, err := nc.SubscribeSync(nc.NewInbox())
	require.NoError(s.t, err)
	defer sub.Unsubscribe()
	require.NoError(s.t, nc.PublishRequest("$JS.API.DIRECT.GET.KV_"+s.config.Bucket, sub.Subject, []byte(`{"seq":1,"batch":1000}`)))
	for m := s.next(sub); m != nil && m.Header.Get("Status") == ""; m = s.next(sub) {
		sequence, err := strconv.Atoi(m.Header.Get(jetstream.SequenceHeader))
		require.NoError(s.t, err)
		sequences = append(sequences, sequence)
	}
	return sequences
}

// answer describes the response to a message. An error is its code.
func answer(reply *nats.Msg) string {
	var ack struct {
		Error     *jetstream.APIError
		Seq       uint64
		Duplicate bool
	}
	switch {
	case json.Unmarshal(reply.Data, &ack) != nil:
		return "staged"
	case ack.Error != nil && ack.Error.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequence:
		return fmt.Sprint("10071 at", strings.TrimPrefix(ack.Error.Description, "wrong last sequence:"))
	case ack.Error != nil:
		return fmt.Sprint(ack.Error.ErrorCode)
	case ack.Duplicate:
		return fmt.Sprint("duplicate of ", ack.Seq)
	}
	return fmt.Sprint("ok ", ack.Seq)
}
