package natstest

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestChangesFromSpareLeasesOfAServer(t *testing.T) {
	const ttl, markerTTL = time.Minute, 40 * time.Second
	configs := map[string]kv.Config{
		"own TTL":                     {},
		"history":                     {History: 5},
		"bucket TTL":                  {TTL: ttl},
		"markers":                     {LimitMarkerTTL: markerTTL},
		"markers and bucket TTL":      {LimitMarkerTTL: markerTTL, TTL: ttl},
		"long markers and bucket TTL": {LimitMarkerTTL: 2 * ttl, TTL: ttl},
	}
	// The pauses precede the opening and the comparison.
	pauses := map[string][2]time.Duration{
		"expires after the opening":         {0, ttl + 5*time.Second},
		"expires before the opening":        {ttl + 5*time.Second, 0},
		"marker expires after the opening":  {0, 4 * ttl},
		"marker expires before the opening": {4 * ttl, 0},
	}
	servers := map[string]func(*clusterTest) (*kv.DB, jetstream.JetStream){
		"cluster": func(c *clusterTest) (*kv.DB, jetstream.JetStream) { return c.open(), c.plain },
		"served": func(c *clusterTest) (*kv.DB, jetstream.JetStream) {
			db := kv.New()
			return db, serve(c.T, db)
		},
	}
	for server, start := range servers {
		for reader, open := range servedReaders {
			for config, cfg := range configs {
				for timing, pause := range pauses {
					if cfg.TTL == 0 && pause[0] > ttl+cfg.LimitMarkerTTL { // the server has no trace of the lease
						continue
					}
					t.Run(server+"/"+reader+"/"+config+"/"+timing, func(t *testing.T) {
						onCluster(t, func(c *clusterTest) {
							db, js := start(c)
							cfg.Bucket = "B"
							source, err := db.CreateBucket(c.ctx, cfg)
							require.NoError(c, err)
							c.put(source, "lease", "permanent")
							if cfg.TTL == 0 {
								c.put(source, "lease", "old", kv.KeyTTL(ttl))
							}
							time.Sleep(ttl / 2)
							require.NoError(c, errOf(source.Delete(c.ctx, "deleted")))
							require.NoError(c, errOf(source.Purge(c.ctx, "purged")))
							time.Sleep(max(pause[0]-ttl/2, 0))
							old := open(c.T, js)
							time.Sleep(max(pause[1]-ttl/2, 0))

							_, b := localBucket(c.T, kv.Config{}, kv.PutOp("new", nil))
							for _, key := range []string{"lease", "deleted", "purged"} {
								c.put(b, key, "present", kv.KeyTTL(time.Hour))
							}
							changes, err := b.ChangesFrom(c.ctx, ">", old)
							require.NoError(c, err)
							var changed []string
							for _, change := range changes {
								changed = append(changed, change.Now.Key)
							}
							require.NotContains(c, changed, "lease")
							require.Contains(c, changed, "new")
							if cfg.TTL > 0 && pause[0]+pause[1] > ttl+ttl/2 { // the markers have expired
								return
							}
							require.Contains(c, changed, "deleted")
							if cfg.TTL == 0 || cfg.LimitMarkerTTL < cfg.TTL { // or a purge resembles a limit marker
								require.Contains(c, changed, "purged")
							}
						})
					})
				}
			}
		}
	}
}
