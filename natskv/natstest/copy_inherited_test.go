package natstest

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

func TestCopyTellsOwnDeadlinesFromInheritedOnes(t *testing.T) {
	type wrapper struct{ jetstream.KeyValue }
	cfg := kv.Config{Bucket: "b", TTL: 10 * time.Hour}
	open := func(c *clusterTest, m jetstream.KeyValueManager) jetstream.KeyValue {
		b, err := m.KeyValue(c.ctx, cfg.Bucket)
		require.NoError(c, err)
		return b
	}
	replicate := func(c *clusterTest, js jetstream.JetStream) jetstream.KeyValue {
		r, err := natskv.OpenReplica(c.ctx, kv.New(), js, cfg.Bucket)
		require.NoError(c, err)
		c.Cleanup(func() { _ = r.Close() })
		require.NoError(c, r.Refresh(c.ctx))
		return r
	}
	serve := func(c *clusterTest, db *kv.DB) jetstream.JetStream {
		js, err := jetstream.New(natskvtest.Connect(c.T, db))
		require.NoError(c, err)
		return js
	}
	for name, route := range map[string]struct {
		isOnCluster bool
		source      func(*clusterTest, *kv.DB) jetstream.KeyValue
	}{
		"New":                  {false, func(c *clusterTest, db *kv.DB) jetstream.KeyValue { return open(c, natskv.New(db)) }},
		"wrapper":              {false, func(c *clusterTest, db *kv.DB) jetstream.KeyValue { return wrapper{open(c, natskv.New(db))} }},
		"Connect":              {false, func(c *clusterTest, db *kv.DB) jetstream.KeyValue { return open(c, serve(c, db)) }},
		"replica":              {false, func(c *clusterTest, db *kv.DB) jetstream.KeyValue { return replicate(c, serve(c, db)) }},
		"cluster":              {true, func(c *clusterTest, db *kv.DB) jetstream.KeyValue { return open(c, natskv.New(db)) }},
		"client of a cluster":  {true, func(c *clusterTest, _ *kv.DB) jetstream.KeyValue { return open(c, c.plain) }},
		"replica of a cluster": {true, func(c *clusterTest, _ *kv.DB) jetstream.KeyValue { return replicate(c, c.plain) }},
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				from, to := kv.New(), kv.New()
				if route.isOnCluster {
					from = c.open()
				}
				source, target := c.ensure(from, cfg), c.ensure(to, cfg)
				start := time.Now()
				c.put(source, "cart", "tea")
				c.put(source, "token", "a", kv.KeyTTL(5*time.Hour))
				time.Sleep(time.Minute)
				c.put(source, "cart", "tea", kv.KeepTTL())
				_, err := natskv.Copy(c.ctx, open(c, natskv.New(to)), route.source(c, from))
				require.NoError(c, err)

				time.Sleep(time.Minute)
				for key, want := range map[string]time.Time{"cart": time.Now().Add(cfg.TTL), "token": start.Add(5 * time.Hour)} {
					_, err = target.Edit(c.ctx, key, func(kv.Entry) ([]byte, error) { return []byte("edited"), nil })
					require.NoError(c, err)
					e, err := target.Get(c.ctx, key)
					require.NoError(c, err)
					require.WithinDuration(c, want, e.Expires, time.Second, key)
				}
			})
		})
	}
}
