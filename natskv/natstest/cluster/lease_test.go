package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/lease"
)

// Candidates on all three servers never overlap, their tokens rise, and each gets turns before and
// after the leader of the bucket is killed.
func TestContendedLeaseOutlastsALeader(t *testing.T) {
	t.Parallel()
	const name, candidates = "leases", 16
	c := startNetwork(t, 3)
	eventually(t, func(ctx context.Context) error {
		return errorOf(c.js.CreateOrUpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, Replicas: 3}))
	})
	var buckets []jetstream.KeyValue
	for i := range candidates {
		buckets = append(buckets, plainBucket(t, connect(t, c.URL(i%len(c.Nodes))), name))
	}

	var holders atomic.Int32
	var lastToken atomic.Uint64
	var turns [candidates]atomic.Int32
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for i, b := range buckets {
		running.Go(func() {
			for ctx.Err() == nil {
				l, err := lease.Acquire(ctx, b, "k", lease.Options{})
				if err != nil {
					assert.Error(t, ctx.Err(), "Acquire has failed: %v", err)
					return
				}
				assert.EqualValues(t, 1, holders.Add(1), "holders")
				assert.Less(t, lastToken.Swap(l.Token()), l.Token())
				time.Sleep(5 * time.Millisecond)
				holders.Add(-1)
				turns[i].Add(1)
				_ = l.Release(ctx) // if that fails during the election, the lease expires
			}
		})
	}
	awaitTurns := func() {
		for i := range turns {
			turns[i].Store(0)
		}
		for i := range turns {
			await(t, "each candidate has had two turns", func() bool { return turns[i].Load() >= 2 || t.Failed() })
		}
		require.False(t, t.Failed())
	}
	awaitTurns()
	c.Nodes[c.leader(t, name)].Kill()
	awaitTurns()
}
