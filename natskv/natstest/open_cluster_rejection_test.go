package natstest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// reconfigure changes the stream of the bucket as an operator does.
func (c *clusterTest) reconfigure(change func(*jetstream.StreamConfig)) {
	c.Helper()
	cfg := c.stream().CachedInfo().Config
	change(&cfg)
	require.NoError(c, errOf(c.plain.UpdateStream(c.ctx, cfg)))
}

func seal(cfg *jetstream.StreamConfig) { cfg.Sealed = true }

// promptly returns the error of a call, which must not wait until its context is done.
func (c *clusterTest) promptly(call func(context.Context) error) error {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, 2*time.Minute)
	defer cancel()
	err := call(ctx)
	require.NoError(c, ctx.Err(), "the call has returned %v", err)
	return err
}

func putTo(b *kv.Bucket) func(context.Context) error {
	return func(ctx context.Context) error { return errOf(b.Put(ctx, "k", nil)) }
}

func applyTo(b *kv.Bucket) func(context.Context) error {
	return func(ctx context.Context) error { return errOf(b.Apply(ctx, twoPuts()...)) }
}

// A sealed stream also rejects the probe that asks for the outcome of a write.
func TestClusterReportsSealedStream(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		l, _, b := c.lossy(kv.Config{})
		c.reconfigure(seal)
		for _, write := range []func(context.Context) error{putTo(b), applyTo(b)} {
			err := c.promptly(write)
			assert.ErrorIs(c, err, kv.ErrNotWritten)
			assert.ErrorContains(c, err, "sealed")
		}

		l.commits.Store(1)
		err := c.promptly(putTo(b))
		assert.ErrorIs(c, err, kv.ErrOutcomeUnknown, "the lost write may still arrive")
		assert.ErrorContains(c, err, "sealed")
	})
}

// A deposed leader without space rejects a write and its probe, but its successor has stored it.
func TestClusterDistrustsRepeatedRejection(t *testing.T) {
	for _, overwritten := range []bool{false, true} {
		onCluster(t, func(c *clusterTest) {
			l, _, b := c.lossy(kv.Config{})
			_, err := c.plain.Conn().Subscribe("lost.k", func(m *nats.Msg) {
				if m.Header.Get(jetstream.MsgRollup) == "" {
					assert.NoError(c, errOf(c.plain.PublishMsg(c.ctx, &nats.Msg{Subject: "$KV.b.k", Header: m.Header})))
					if overwritten {
						assert.NoError(c, errOf(c.plain.Publish(c.ctx, "$KV.b.k", nil)))
					}
				}
				assert.NoError(c, m.Respond([]byte(`{"error":{"err_code":10023}}`)))
			})
			require.NoError(c, err)
			c.stopFeeds()
			l.writes.Store(true)
			err = c.promptly(putTo(b))
			if overwritten {
				assert.ErrorIs(c, err, kv.ErrOutcomeUnknown)
			} else {
				assert.NoError(c, err)
			}
		})
	}
}

// besideWriter returns the bucket b in a distant database, whose copy advances in each round trip.
func (c *clusterTest) besideWriter() (b *kv.Bucket, stop func()) {
	b = c.distant(kv.Config{})
	run, stop := background(c)
	run(func(ctx context.Context) {
		for ; ctx.Err() == nil; time.Sleep(roundTrip * 3 / 4) {
			_, _ = c.plain.Publish(ctx, "$KV.b.hot", nil)
		}
	})
	return b, stop
}

func TestClusterGivesUpRejectedWriteInBusyBucket(t *testing.T) {
	t.Run("no stream", func(t *testing.T) {
		onCluster(t, func(c *clusterTest) {
			b, stop := c.besideWriter()
			defer stop()
			c.reconfigure(func(cfg *jetstream.StreamConfig) { cfg.Subjects = []string{"$KV.b.hot"} })
			assert.ErrorIs(c, c.promptly(putTo(b)), kv.ErrNotWritten)
		})
	})
	t.Run("incomplete batch", func(t *testing.T) {
		onCluster(t, func(c *clusterTest) {
			b, stop := c.besideWriter()
			defer stop()
			limitAccount(c, c.server, 1<<18) // the server drops the first message without a response
			err := c.promptly(func(ctx context.Context) error {
				return errOf(b.Apply(ctx, kv.PutOp("x", make([]byte, 1<<18)), kv.PutOp("y", nil)))
			})
			assert.ErrorIs(c, err, kv.ErrNotWritten)
			assert.ErrorContains(c, err, "incomplete")
		})
	})
}

// The first send of a write is lost, so it may still arrive.
func TestClusterGivesUpRejectedWriteAfterLoss(t *testing.T) {
	t.Run("no stream", func(t *testing.T) {
		onCluster(t, func(c *clusterTest) {
			l, _, b := c.lossy(kv.Config{})
			c.reconfigure(func(cfg *jetstream.StreamConfig) { cfg.Subjects = []string{"$KV.b.other"} })
			l.commits.Store(1)
			assert.ErrorIs(c, c.promptly(putTo(b)), kv.ErrOutcomeUnknown)
		})
	})
	t.Run("incomplete batch", func(t *testing.T) {
		onCluster(t, func(c *clusterTest) {
			l, _, b := c.lossy(kv.Config{})
			c.put(b, "k", "") // an account without usage passes the check of the first message
			limitAccount(c, c.server, 1<<18)
			l.commits.Store(2)
			err := c.promptly(func(ctx context.Context) error {
				return errOf(b.Apply(ctx, kv.PutOp("x", make([]byte, 1<<18)), kv.PutOp("y", nil)))
			})
			assert.ErrorIs(c, err, kv.ErrOutcomeUnknown)
			assert.ErrorContains(c, err, "incomplete")
		})
	})
}

// The write precedes the news of the limit.
func TestClusterReportsLoweredMessageSize(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.distant(kv.Config{})
		c.reconfigure(func(cfg *jetstream.StreamConfig) { cfg.MaxMsgSize = 1000 })
		_, err := b.Put(c.ctx, "k", make([]byte, 2000))
		assert.ErrorIs(c, err, kv.ErrValueTooLarge)
		assert.ErrorContains(c, err, "the limit is 1000")
	})
}

// The error names the write that exceeds a limit of the server, and the size that the limit counts.
func TestClusterNamesOversizedWrite(t *testing.T) {
	rejects := func(c *clusterTest, b *kv.Bucket, limit int64, ops ...kv.Op) {
		_, err := b.Apply(c.ctx, ops...)
		size, ok := errors.AsType[*kv.SizeError](err)
		require.True(c, ok, err)
		assert.Equal(c, "oversized", size.Key)
		assert.Equal(c, limit, size.Limit)
		assert.Greater(c, size.Size, limit)
	}
	t.Run("headers", func(t *testing.T) {
		onCluster(t, func(c *clusterTest) {
			headers := kv.Headers(map[string][]string{"Note": {strings.Repeat("h", 70_000)}})
			plain, oversized := kv.PutOp("plain", make([]byte, 100_000)), kv.PutOp("oversized", nil, headers)
			b := c.bucket(kv.Config{})
			rejects(c, b, math.MaxUint16, plain, oversized)
			rejects(c, b, math.MaxUint16, plain, oversized, plain)
		})
	})
	t.Run("value and added headers", func(t *testing.T) {
		onCluster(t, func(c *clusterTest) {
			b := c.distant(kv.Config{})
			c.reconfigure(func(cfg *jetstream.StreamConfig) { cfg.MaxMsgSize = 1000 })
			rejects(c, b, 1000, kv.PutOp("oversized", make([]byte, 999)))
		})
	})
}

// extendBatches adds a message to as many open batches as a stream allows. The server drops them
// 10 s after their last message.
func (c *clusterTest) extendBatches(sequence int) {
	for id := range 50 {
		header := nats.Header{"Nats-Batch-Id": {fmt.Sprint(id)}, "Nats-Batch-Sequence": {fmt.Sprint(sequence)}}
		assert.NoError(c, errOf(c.plain.Conn().RequestMsgWithContext(c.ctx, &nats.Msg{Subject: "$KV.b.open", Header: header})))
	}
}

func TestClusterBatchOutlastsAbandonedBatches(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.bucket(kv.Config{})
		c.extendBatches(1)
		time.AfterFunc(5*time.Second, func() { c.extendBatches(2) })
		began := time.Now()
		assert.NoError(c, c.promptly(applyTo(b)))
		assert.GreaterOrEqual(c, time.Since(began), 15*time.Second, "the stream had room for the batch")
	})
}

func limitAccount(t testing.TB, s *server.Server, bytes int64) {
	limits := server.JetStreamAccountLimits{MaxMemory: -1, MaxStore: bytes, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1}
	require.NoError(t, s.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}))
}
