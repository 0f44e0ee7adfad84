package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

// A deposition replaces the leader of a quiet bucket, which still answers requests for a while.
type deposition struct {
	name string
	// begin returns the links that it has disturbed. The server next must be able to write afterwards.
	begin func(c *network, bucket string, leader, next *loopback.Node) []*proxy.Link
}

var depositions = []deposition{
	{"isolated", func(c *network, _ string, leader, _ *loopback.Node) []*proxy.Link {
		return hold(c.Routes(leader))
	}},
	// The third server votes for next, but the leader has heard from it a moment ago.
	{"partly-isolated", func(c *network, _ string, leader, next *loopback.Node) []*proxy.Link {
		c.Delay(leader, 50*time.Millisecond)
		return hold(c.routesBetween(leader, next))
	}},
	// For ten seconds, the first leader of a stream answers even after it has stepped down.
	{"stepped-down", func(c *network, bucket string, leader, _ *loopback.Node) []*proxy.Link {
		c.stepDown(bucket)
		c.Delay(leader, 50*time.Millisecond)
		return nil
	}},
}

func TestDeposedLeaderConfirmsNoRead(t *testing.T) {
	t.Parallel()
	for _, d := range depositions {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			d.test(t, startNetwork(t, 3))
		})
	}
}

func (d deposition) test(t *testing.T, c *network) {
	const name, reads, readTimeout = "b", 3, 300 * time.Millisecond
	h := newHistory()
	writer, reader := &client{name: "writer", history: h}, &client{name: "reader", history: h, random: newRandom(0)}
	b := ensureBucket(t, open(t, c.js), kv.Config{Bucket: name})
	eventually(t, func(ctx context.Context) error { return writer.transact(ctx, b, fill) })
	i := c.leader(t, name)
	leader, next := c.Nodes[i], c.Nodes[(i+1)%len(c.Nodes)]
	js, _ := connectOverLink(t, leader)
	stale := ensureBucket(t, open(t, js, natskv.FreshReads()), kv.Config{Bucket: name})
	js, _ = connectOverLink(t, next)
	plain := plainBucket(t, js, name)

	held := d.begin(c, name, leader, next)
	for range reads {
		writeSoon(t, writer, plain)
		ctx, cancel := context.WithTimeout(t.Context(), readTimeout)
		if err := reader.transact(ctx, stale, audit); !errors.Is(err, context.DeadlineExceeded) {
			assert.NoError(t, err)
		}
		cancel()
	}
	for _, link := range held {
		link.Sever()
	}
	eventually(t, func(ctx context.Context) error { return reader.transact(ctx, stale, audit) })
	require.NoError(t, h.check(c.lastRevision(t, name, h)))
}

// writeSoon returns as soon as a write has succeeded. It starts attempts without waiting for earlier
// ones, because a server ignores those that it receives during an election.
func writeSoon(t *testing.T, c *client, b jetstream.KeyValue) {
	const interval = 20 * time.Millisecond
	errWritten := errors.New("written")
	ctx, cancel := context.WithCancelCause(patient(t))
	defer cancel(nil)
	var attempts sync.WaitGroup
	for ctx.Err() == nil {
		attempts.Go(func() {
			if c.putPlain(ctx, b, notes[0]) == nil {
				cancel(errWritten)
			}
		})
		select {
		case <-ctx.Done():
		case <-time.After(interval):
		}
	}
	attempts.Wait()
	require.ErrorIs(t, context.Cause(ctx), errWritten)
}

// While two servers consider themselves the leader, both receive a commit. The deposed one can reject
// it before the other one has stored it. A subscriber plays the deposed leader.
func TestRejectionByDeposedLeader(t *testing.T) {
	t.Parallel()
	rejections := map[string]string{
		"key-in-flight":    `{"error":{"code":400,"err_code":10164,"description":"wrong last sequence"}}`,
		"stale-revision":   `{"error":{"code":400,"err_code":10071,"description":"wrong last sequence: 1"}}`,
		"incomplete-batch": `{"error":{"code":400,"err_code":10176,"description":"atomic publish batch is incomplete"}}`,
	}
	commits := map[string]func(*attempt) error{
		"key-guards":   interruption{}.commit,
		"stream-guard": func(a *attempt) error { a.list(seats); return interruption{blind: true}.commit(a) },
		"no-guard":     interruption{blind: true}.commit,
	}
	c := startNetwork(t, 3)
	c.Delay(c.Nodes[0], 5*time.Millisecond) // a commit takes longer than the rejection
	c.Delay(c.Nodes[1], 5*time.Millisecond)
	for rejection, response := range rejections {
		for guards, commit := range commits {
			name := rejection + "-" + guards
			t.Run(name, func(t *testing.T) {
				b, h := ensureBucket(t, open(t, c.js), kv.Config{Bucket: name}), newHistory()
				writer := &client{name: "writer", history: h}
				eventually(t, func(ctx context.Context) error { return writer.transact(ctx, b, fill) })
				var once sync.Once
				_, err := c.js.Conn().Subscribe("$KV."+name+".>", func(m *nats.Msg) {
					if m.Reply != "" {
						once.Do(func() { _ = m.Respond([]byte(response)) }) // it fails only after the test
					}
				})
				require.NoError(t, err)
				assert.NoError(t, writer.transact(patient(t), b, commit))
				require.NoError(t, h.check(c.lastRevision(t, name, h)))
			})
		}
	}
}

// A server checks seals and limits before it looks for the ID of a commit, so it rejects probes too.
func TestRejectedProbes(t *testing.T) {
	t.Parallel()
	const (
		noResources  = `{"error":{"code":503,"err_code":10023}}`
		accountLimit = `{"error":{"code":400,"err_code":10002}}`
		unknownID    = `{"error":{"code":500,"err_code":10111}}`
	)
	c := startNetwork(t, 3)
	reconfigured := func(t *testing.T, name string, change func(*jetstream.StreamConfig)) *kv.Bucket {
		b := ensureBucket(t, open(t, c.js), kv.Config{Bucket: name})
		config := c.info(t, name).Config
		change(&config)
		eventually(t, func(ctx context.Context) error { return errorOf(c.js.UpdateStream(ctx, config)) })
		return b
	}
	// put writes while a subscriber plays the servers. It repeats its last response.
	put := func(t *testing.T, name string, responses ...string) (received int, err error) {
		b := reconfigured(t, name, func(config *jetstream.StreamConfig) { config.Subjects = []string{"$KV." + name + ".other"} })
		var count atomic.Int32
		_, err = c.js.Conn().Subscribe("$KV."+name+".k", func(m *nats.Msg) {
			_ = m.Respond([]byte(responses[min(int(count.Add(1)), len(responses))-1]))
		})
		require.NoError(t, err)
		ctx := patient(t)
		_, err = b.Put(ctx, "k", nil)
		require.NoError(t, ctx.Err())
		return int(count.Load()), err
	}
	// rejects requires that a write fails with want. It retries while a late response leaves the
	// outcome unknown.
	rejects := func(t *testing.T, b *kv.Bucket, want error) {
		ctx, err := patient(t), kv.ErrOutcomeUnknown
		for errors.Is(err, kv.ErrOutcomeUnknown) && ctx.Err() == nil {
			_, err = b.Put(ctx, "k", make([]byte, 30))
		}
		require.ErrorIs(t, err, want)
	}

	t.Run("a full leader has a successor", func(t *testing.T) {
		received, err := put(t, "full", noResources, noResources, unknownID)
		require.Error(t, err)
		require.GreaterOrEqual(t, received, 3)
	})
	t.Run("leaders agree on a seal", func(t *testing.T) {
		b := reconfigured(t, "sealed", func(config *jetstream.StreamConfig) {
			config.Sealed = true
			config.DenyPurge = true // as the server does, or it would reject a retry
			config.AllowRollup = false
		})
		rejects(t, b, kv.ErrNotWritten)
	})
	t.Run("leaders agree on a size", func(t *testing.T) {
		b := reconfigured(t, "small", func(config *jetstream.StreamConfig) { config.MaxMsgSize = 64 })
		rejects(t, b, kv.ErrValueTooLarge)
	})
	t.Run("leaders can disagree on an account", func(t *testing.T) {
		_, err := put(t, "account", accountLimit)
		require.ErrorIs(t, err, kv.ErrOutcomeUnknown)
	})
}

// An overtakenLeader lets a write reach the cache before each stream info does. To the database that looks
// like a member that applies writes before the leader.
type overtakenLeader struct {
	jetstream.JetStream
	write    func()
	reported uint64 // the last revision in the last stream info
}

// overtaken marks the contexts of the requests that an overtakenLeader delays.
type overtaken struct{}

func (js *overtakenLeader) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	stream, err := js.JetStream.Stream(ctx, name)
	if err == nil && ctx.Value(overtaken{}) != nil {
		js.reported = stream.CachedInfo().State.LastSeq
		js.write()
	}
	return stream, err
}

// A later transaction of another process waits only for what the leader reports, so it could miss any
// newer revision.
func TestReadOnlyTransactionIsNotAheadOfTheLeader(t *testing.T) {
	for name, result := range map[string]error{"success": nil, "failure": assert.AnError} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js := &overtakenLeader{JetStream: connectInBubble(t, startInBubble(t))}
				b := ensureBucket(t, open(t, js), kv.Config{Bucket: "b"})
				js.write = func() { assert.NoError(t, errorOf(b.Put(t.Context(), "k", nil))) }
				js.write()
				var read []uint64
				_, err := b.Transact(context.WithValue(t.Context(), overtaken{}, true), func(tx *kv.Tx) error {
					e, err := tx.Get("k")
					read = append(read, e.Revision)
					return errors.Join(err, result)
				})
				require.ErrorIs(t, err, result)
				require.Len(t, read, 2, "continuous writes cause only one retry")
				assert.LessOrEqual(t, read[1], js.reported)
			})
		})
	}
}

// A stalledLeader reports that the stream ends with its first message.
type stalledLeader struct{ jetstream.JetStream }

func (js stalledLeader) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	stream, err := js.JetStream.Stream(ctx, name)
	if err == nil {
		state := &stream.CachedInfo().State
		state.LastSeq = min(state.LastSeq, 1)
	}
	return stream, err
}

func TestReadOnlyTransactionWaitsForAStalledLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := &overtakenLeader{JetStream: stalledLeader{connectInBubble(t, startInBubble(t))}}
		b := ensureBucket(t, open(t, js), kv.Config{Bucket: "b"})
		put := func() { assert.NoError(t, errorOf(b.Put(t.Context(), "k", nil))) }
		put()
		js.write = sync.OnceFunc(put)
		ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), overtaken{}, true), time.Second)
		defer cancel()
		_, err := b.Transact(ctx, func(tx *kv.Tx) error { return errorOf(tx.Get("k")) })
		assert.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
