package natstest

import (
	"flag"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

var burstOfRemovals = flag.Int("removals", 600, "how many keys TestBurstOfRemovalsReachesAllReaders removes")

func TestBurstOfRemovalsReachesAllReaders(t *testing.T) {
	const lasting = 300
	removals := map[string]func(*sweepTest, *kv.Bucket){
		"erase": func(c *sweepTest, b *kv.Bucket) { c.eraseKeys(b, "ours.done.>") },
		"plain purge": func(c *sweepTest, _ *kv.Bucket) {
			require.NoError(c, c.stream().Purge(c.ctx, jetstream.WithPurgeSubject("$KV.b.ours.done.>")))
		},
		"sweep": func(c *sweepTest, b *kv.Bucket) {
			c.applyTo(b, "ours.done.", *burstOfRemovals, deleteKey)
			for began := time.Now(); c.messages() > 2*lasting; time.Sleep(time.Second) {
				require.Less(c, time.Since(began), time.Hour)
			}
		},
	}
	for name, remove := range removals {
		t.Run(name, func(t *testing.T) {
			asUserWithout(t, sweepUsers["no optional permissions"], func(c *sweepTest) {
				writer, reader := c.ensure(c.open(), briefMarkers), c.process(briefMarkers)
				c.applyTo(writer, "ours.setting.", lasting, putSome)
				c.applyTo(writer, "ours.done.", *burstOfRemovals, putSome)
				c.applyTo(writer, "theirs.", lasting, putSome)
				db := kv.New()
				defer db.Close()
				partial, err := natskv.OpenReplica(c.ctx, db, connectTo(c.T, c.server), "b", natskv.OnlyKeys("ours.>"))
				require.NoError(c, err)
				defer partial.Close()
				require.NoError(c, partial.Refresh(c.ctx))

				remove(c, writer)
				require.NoError(c, partial.Refresh(c.ctx))
				local, err := db.Bucket(c.ctx, "b")
				require.NoError(c, err)
				assert.Len(c, c.contentsOf(local), lasting)
				assert.Equal(c, uint64(1), partial.State().Copies)

				time.Sleep(30 * time.Second)
				assert.Len(c, c.contentsOf(reader.Bucket), 2*lasting)
				t.Logf("%d consumers", reader.consumers.Load())
				assert.Less(c, reader.consumers.Load(), int64(50), "queries do not grow with the removals")
			})
		})
	}
}
