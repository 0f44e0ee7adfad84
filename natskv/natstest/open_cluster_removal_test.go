package natstest

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// removeFromLargeBucket checks that a database finds an Erase and a plain purge in the bucket b,
// which gets too many deleted revisions to list.
func removeFromLargeBucket(c *clusterTest, js jetstream.JetStream) {
	const keys = 1100
	mustPut(c, c.plainBucket(), "k", "")
	fillKeys(c, c.plain, "user.", keys)
	mustPut(c, c.plainBucket(), "erased.first", "")
	fillKeys(c, c.plain, "user.", keys)
	mustPut(c, c.plainBucket(), "erased.last", "")
	b := c.ensure(c.openWith(js), kv.Config{})
	require.NoError(c, errOf(b.Erase(c.ctx, "erased.*", 1<<60)))
	assert.Equal(c, 1+keys, len(c.values(b)))
	require.NoError(c, c.stream().Purge(c.ctx, jetstream.WithPurgeSubject("$KV.b.user.500")))
	time.Sleep(20 * time.Second)
	assert.ErrorIs(c, errOf(b.Get(c.ctx, "user.500")), kv.ErrKeyNotFound)
	assert.Equal(c, keys, len(c.values(b)))
}

func TestClusterFindsRemovalsWithLimitedConsumers(t *testing.T) {
	for name, limit := range map[string]func(*jetstream.StreamConfig){
		"one consumer":     func(cfg *jetstream.StreamConfig) { cfg.MaxConsumers = 1 },
		"few pending acks": func(cfg *jetstream.StreamConfig) { cfg.ConsumerLimits.MaxAckPending = 5 },
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				cfg := jetstream.StreamConfig{MaxMsgsPerSubject: 1, Discard: jetstream.DiscardNew}
				limit(&cfg)
				createStream(c, c.plain, cfg)
				removeFromLargeBucket(c, distantClient(c, c.server))
			})
		})
	}
	t.Run("only one filter", func(t *testing.T) {
		p := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"$JS.API.CONSUMER.CREATE.KV_b.*"}}}
		withPermissions(t, p, removeFromLargeBucket)
	})
}

func TestClusterFindsRemovalsOnOurOwnServer(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		nc, err := natskv.Connect(kv.New())
		require.NoError(c, err)
		c.Cleanup(nc.Close)
		c.plain = jetStream(c, nc)
		c.ensure(c.openWith(c.plain), kv.Config{})
		removeFromLargeBucket(c, c.plain)
	})
}
