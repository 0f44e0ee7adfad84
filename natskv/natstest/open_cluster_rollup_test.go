package natstest

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A server can remove the message of a rollup if it expires another message of the key at that
// moment. A test cannot arrange that, so these check which writes have a rollup.

func (c *clusterTest) hasRollup(revision uint64) bool {
	c.Helper()
	m, err := c.stream().GetMsg(c.ctx, revision)
	require.NoError(c, err)
	return m.Header.Get(jetstream.MsgRollup) != ""
}

func TestClusterAvoidsRollupWhileAMessageIsDue(t *testing.T) {
	const ttl = 10 * time.Second
	deleteKey := func(c *clusterTest, b *kv.Bucket) { require.NoError(c, errOf(b.Delete(c.ctx, "k"))) }
	putPermanent := func(c *clusterTest, b *kv.Bucket) { c.put(b, "k", "permanent") }
	for name, test := range map[string]struct {
		between func(*clusterTest, *kv.Bucket) // follows the first value
		after   time.Duration
		ttl     time.Duration // of the last value
		rollup  bool
	}{
		"early renewal":          {after: ttl - time.Second, ttl: ttl, rollup: true},
		"late renewal":           {after: ttl - 10*time.Millisecond, ttl: ttl},
		"at the deadline":        {after: ttl, ttl: ttl},
		"long after it":          {after: 2 * ttl, ttl: ttl, rollup: true},
		"after a delete":         {between: deleteKey, after: ttl - time.Millisecond, ttl: ttl},
		"a value would return":   {between: putPermanent, after: ttl - time.Millisecond, ttl: ttl, rollup: true},
		"the new one ends first": {after: ttl - 50*time.Millisecond, ttl: time.Millisecond, rollup: true},
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				cfg := kv.Config{History: 5, DeleteMarkerTTL: time.Second}
				b, other := c.bucket(cfg), c.bucket(cfg)
				c.put(b, "k", "old", kv.KeyTTL(ttl))
				if test.between != nil {
					time.Sleep(ttl - 500*time.Millisecond)
					test.between(c, b)
					test.after -= ttl - 500*time.Millisecond
				}
				time.Sleep(test.after)
				assert.Equal(c, test.rollup, c.hasRollup(c.put(b, "k", "new", kv.KeyTTL(test.ttl))))
				assert.Equal(c, map[string]string{"k": "new"}, c.values(b))

				time.Sleep(test.ttl)
				for range 60 {
					assert.Empty(c, c.values(b))
					assert.Empty(c, c.values(other))
					time.Sleep(time.Second)
				}
				assert.Zero(c, c.stream().CachedInfo().State.Msgs)
				assert.NoError(c, errOf(other.Create(c.ctx, "k", nil)))
			})
		})
	}
}

func TestClusterRollsUpAValueThatItHadNotSeen(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const ttl = 10 * time.Second
		b := c.distant(kv.Config{History: 5})
		c.put(b, "k", "old", kv.KeyTTL(ttl))
		first, err := b.Get(c.ctx, "k")
		require.NoError(c, err)

		time.Sleep(time.Until(first.Expires))
		require.NoError(c, errOf(c.plainBucket().Put(c.ctx, "k", []byte("permanent"))))
		assert.True(c, c.hasRollup(c.put(b, "k", "new", kv.KeyTTL(ttl))))
		time.Sleep(time.Minute)
		assert.Empty(c, c.values(b))
		assert.Zero(c, c.stream().CachedInfo().State.Msgs)
	})
}

// Once a write has spared a due message, the next ones run the same risk.
func TestClusterAvoidsRollupsUntilTheMessageIsGone(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const ttl = 10 * time.Second
		b := c.bucket(kv.Config{History: 64})
		c.put(b, "k", "old", kv.KeyTTL(ttl))
		time.Sleep(ttl - 50*time.Millisecond)
		for range 4 {
			assert.False(c, c.hasRollup(c.put(b, "k", "new", kv.KeyTTL(ttl))))
			assert.False(c, c.hasRollup(c.put(b, "k", "new", kv.KeepTTL())))
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(2 * time.Second)
		last := c.put(b, "k", "last", kv.KeyTTL(ttl))
		assert.Equal(c, []uint64{last}, c.revisionsIn(b, "k"))
	})
}
