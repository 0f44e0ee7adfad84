package natstest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// Values that are written one at a time leave the server with none pending, and queue on the link.
func TestReplicaWaitsBehindLargeValues(t *testing.T) {
	const size, values = 20_000, 15
	onCluster(t, func(c *clusterTest) {
		writer := c.bucket(kv.Config{})
		link := &distantLink{server: c.server}
		link.EditResponses = func(data []byte) []byte {
			if link.Latency() != 0 { // see connect
				time.Sleep(time.Duration(len(data)) * time.Second / size)
			}
			return data
		}
		r, err := natskv.OpenReplica(c.ctx, kv.New(), jetStream(c, link.connect(c.T)), "b")
		require.NoError(c, err)
		defer r.Close()
		refresh(c, r)
		for i := range values {
			require.NoError(c, errOf(writer.Put(c.ctx, fmt.Sprint("k", i), make([]byte, size))))
			time.Sleep(time.Millisecond)
		}
		refresh(c, r)
		assert.Zero(c, r.State().Interruptions, r.State().Reason)
	})
}

func TestClusterKeepsFeedOnSteadilySlowLink(t *testing.T) {
	const slowRoundTrip = 1600 * time.Millisecond
	onCluster(t, func(c *clusterTest) {
		link := &distantLink{server: c.server}
		b := c.ensure(c.openWith(jetStream(c, link.connect(c.T))), kv.Config{})
		link.Delay(slowRoundTrip / 2)
		defer link.Delay(0)
		time.Sleep(time.Minute) // the timeout adapts
		feeds, err := c.plain.Conn().SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.CREATED.KV_b.*")
		require.NoError(c, err)
		time.Sleep(time.Minute)
		c.put(b, "k", "")
		created, _, err := feeds.Pending()
		require.NoError(c, err)
		assert.Zero(c, created)
	})
}
