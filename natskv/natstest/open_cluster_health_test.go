package natstest

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvexpvar"
	"github.com/revkv/kv/natskv"
)

func TestClusterPing(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		l := &line{s: c.server}
		db := c.openWith(l.connect(c.T))
		require.NoError(c, db.Ping(c.ctx), "without a bucket")
		c.ensure(db, kv.Config{})
		require.NoError(c, db.Ping(c.ctx))
		assert.Zero(c, c.stream().CachedInfo().State.LastSeq)

		l.to(nil)
		time.Sleep(time.Second)
		require.ErrorIs(c, db.Ping(c.ctx), nats.ErrDisconnected)
		l.to(c.server)
		time.Sleep(time.Second)
		require.NoError(c, db.Ping(c.ctx))

		require.NoError(c, c.plain.DeleteKeyValue(c.ctx, "b"))
		require.NoError(c, db.Ping(c.ctx), "a deleted bucket is not open")
		require.NoError(c, db.Close())
		require.ErrorIs(c, db.Ping(c.ctx), kv.ErrClosed)
	})
}

// The feed is lost at each phase of the checks of a quiet bucket, and no consumer can be created.
func TestClusterPingReportsStuckCache(t *testing.T) {
	for _, written := range []bool{false, true} {
		for phase := time.Duration(0); phase < 10*time.Second; phase += 1700 * time.Millisecond {
			t.Run(fmt.Sprint(written, "/", phase), func(t *testing.T) {
				onCluster(t, func(c *clusterTest) {
					l, db, b := c.lossy(kv.Config{})
					time.Sleep(phase)
					l.consumers.Store(true)
					c.stopFeeds()
					if written {
						mustPut(c, c.plainBucket(), "k", "v")
					}
					time.Sleep(8 * time.Second)
					require.NoError(c, db.Ping(c.ctx), "a cluster may need this long to replace a server")
					time.Sleep(6 * time.Second)
					began := time.Now()
					require.ErrorContains(c, db.Ping(c.ctx), "the cache is")
					require.Less(c, time.Since(began), time.Second)

					l.consumers.Store(false)
					time.Sleep(7 * time.Second)
					require.NoError(c, db.Ping(c.ctx))
					c.put(b, "k", "v")
				})
			})
		}
	}
}

func TestClusterPingToleratesLostFeedAndLatency(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		link := &distantLink{server: c.server}
		db := c.openWith(jetStream(c, link.connect(c.T)))
		c.ensure(db, kv.Config{})
		for i := range 200 {
			if i%40 == 0 {
				c.stopFeeds()
			}
			if i%80 == 0 {
				mustPut(c, c.plainBucket(), "k", "v")
			}
			require.NoError(c, db.Ping(c.ctx))
			time.Sleep(500 * time.Millisecond)
		}
	})
}

func TestClusterMetricsMakeNoRequest(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		require.NoError(c, errOf(c.plain.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "unused"})))
		l := &line{s: c.server}
		js := l.connect(c.T)
		db := c.openWith(js, natskv.FreshReads())
		b := c.ensure(db, kv.Config{})
		age := func() float64 {
			stats, err := kvexpvar.Read(c.ctx, db)
			require.NoError(c, err)
			require.Len(c, stats, 1)
			synced, err := b.LastSynced(c.ctx)
			require.NoError(c, err)
			assert.InDelta(c, time.Since(synced).Seconds(), stats["b"].AgeSeconds, 1)
			return stats["b"].AgeSeconds
		}
		assert.Less(c, age(), 1.0)

		time.Sleep(time.Minute + 123*time.Millisecond) // between the ticks of the database
		sent := js.Conn().Stats().OutMsgs
		assert.LessOrEqual(c, age(), 10.0)
		assert.Equal(c, sent, js.Conn().Stats().OutMsgs)

		l.to(nil)
		time.Sleep(30 * time.Second)
		assert.GreaterOrEqual(c, age(), 30.0)
		l.to(c.server)
		time.Sleep(time.Second)
		assert.LessOrEqual(c, age(), 1.0)

		require.NoError(c, db.Close())
		assert.ErrorIs(c, errOf(kvexpvar.Read(c.ctx, db)), kv.ErrClosed)
		assert.ErrorIs(c, errOf(b.LastSynced(c.ctx)), kv.ErrClosed)
	})
}
