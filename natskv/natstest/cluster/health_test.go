package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvexpvar"
)

// The database stays connected to the leader, which still responds after it has lost its peers.
func TestPingNeedsAMajority(t *testing.T) {
	t.Parallel()
	c := startNetwork(t, 3)
	cfg := kv.Config{Bucket: "b"}
	ensureBucket(t, open(t, c.js), cfg)
	leader := c.Nodes[c.leader(t, cfg.Bucket)]
	js, _ := connectOverLink(t, leader)
	db := open(t, js)
	ensureBucket(t, db, cfg)
	eventually(t, db.Ping)

	routes := hold(c.Routes(leader))
	await(t, "Ping fails", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return db.Ping(ctx) != nil
	})
	stats, err := kvexpvar.Read(t.Context(), db)
	require.NoError(t, err)
	assert.Positive(t, stats[cfg.Bucket].AgeSeconds)

	for _, link := range routes {
		link.Release()
	}
	eventually(t, db.Ping)
}

// With a follower down, a read waits for the next heartbeat. Ping makes one request, except when a
// loaded machine delays the heartbeats.
func TestPingNeedsNoHeartbeat(t *testing.T) {
	t.Parallel()
	c := startNetwork(t, 3)
	cfg := kv.Config{Bucket: "b"}
	ensureBucket(t, open(t, c.js), cfg)
	leader := c.leader(t, cfg.Bucket)
	js, _ := connectOverLink(t, c.Nodes[leader])
	db := open(t, js)
	ensureBucket(t, db, cfg)
	c.Nodes[(leader+1)%3].Kill()
	time.Sleep(3 * time.Second) // the lease of the leader

	const pings = 5
	await(t, "each Ping makes one request", func() bool {
		sent := js.Conn().Stats().OutMsgs
		for range pings {
			eventually(t, db.Ping)
		}
		return js.Conn().Stats().OutMsgs-sent == pings
	})
}
