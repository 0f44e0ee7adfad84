package natstest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// connectNear connects through a link without latency, so that the client can reconnect in a bubble.
func (l *distantLink) connectNear(t testing.TB, opts ...nats.Option) jetstream.JetStream {
	isolateTimers(t)
	nc := l.connect(t, opts...)
	l.Delay(0)
	return jetStream(t, nc)
}

// followers start to follow a bucket, and return a function that reports whether they have a key.
var followers = map[string]func(c *clusterTest, js jetstream.JetStream, bucket string) func(key string) bool{
	"cache": func(c *clusterTest, js jetstream.JetStream, bucket string) func(string) bool {
		b, err := c.openWith(js).Bucket(c.ctx, bucket)
		require.NoError(c, err)
		return func(key string) bool { return errOf(b.Get(c.ctx, key)) == nil }
	},
	"replica": func(c *clusterTest, js jetstream.JetStream, bucket string) func(string) bool {
		r, err := natskv.OpenReplica(c.ctx, kv.New(), js, bucket)
		require.NoError(c, err)
		c.Cleanup(func() { assert.NoError(c, r.Close()) })
		refresh(c, r)
		return func(key string) bool { return errOf(r.Get(c.ctx, key)) == nil }
	},
}

func TestFrozenServerIsLeftOnceForAllBuckets(t *testing.T) {
	for name, follow := range followers {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				link := &distantLink{server: c.server}
				js := link.connectNear(c.T)
				var buckets []jetstream.KeyValue
				var views []func(string) bool
				for i := range 5 {
					b, err := c.plain.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: fmt.Sprint("b", i)})
					require.NoError(c, err)
					buckets = append(buckets, b)
					views = append(views, follow(c, js, b.Bucket()))
					time.Sleep(700 * time.Millisecond)
				}
				link.Mute()
				for _, b := range buckets {
					require.NoError(c, errOf(b.Put(c.ctx, "k", nil)))
				}
				time.Sleep(16 * time.Second)
				for _, has := range views {
					assert.True(c, has("k"))
				}
				time.Sleep(time.Minute)
				assert.EqualValues(c, 1, js.Conn().Stats().Reconnects)
			})
		})
	}
}

func TestFrozenServerIsNotLeftWithNoReconnect(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		link := &distantLink{server: c.server}
		js := link.connectNear(c.T, nats.NoReconnect())
		c.ensure(c.openWith(js), kv.Config{})
		link.Mute()
		time.Sleep(time.Minute)
		assert.Zero(c, js.Conn().Stats().Reconnects)
	})
}

// throttle returns an edit that delays traffic to 20 kB/s while isSlow is set.
func throttle(isSlow *atomic.Bool) func([]byte) []byte {
	return func(data []byte) []byte {
		if isSlow.Load() {
			time.Sleep(time.Duration(len(data)) * time.Second / 20_000)
		}
		return data
	}
}

// A large value takes 45 s, in which the client completes no message.
func TestSlowLinkIsNotLeft(t *testing.T) {
	for name, follow := range followers {
		for _, size := range []int{10_000, 900_000} {
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				onCluster(t, func(c *clusterTest) {
					writer := c.bucket(kv.Config{})
					var isSlow atomic.Bool
					link := &distantLink{server: c.server}
					link.EditResponses = throttle(&isSlow)
					js := link.connectNear(c.T)
					has := follow(c, js, "b")
					isSlow.Store(true)
					values := 1_800_000 / size
					for i := range values {
						require.NoError(c, errOf(writer.Put(c.ctx, fmt.Sprint(i), make([]byte, size))))
					}
					time.Sleep(3 * time.Minute)
					isSlow.Store(false)
					time.Sleep(time.Minute)
					assert.Zero(c, js.Conn().Stats().Reconnects)
					assert.True(c, has(fmt.Sprint(values-1)))
				})
			})
		}
	}
}

// The ping would wait behind the user's own message.
func TestSlowUplinkIsNotLeft(t *testing.T) {
	for name, follow := range followers {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				c.bucket(kv.Config{})
				var isSlow atomic.Bool
				link := &distantLink{server: c.server}
				link.EditRequests = throttle(&isSlow)
				js := link.connectNear(c.T)
				follow(c, js, "b")
				isSlow.Store(true)
				ctx, cancel := context.WithTimeout(c.ctx, 2*time.Minute)
				defer cancel()
				assert.NoError(c, errOf(js.Publish(ctx, "$KV.b.large", make([]byte, 900_000))))
				isSlow.Store(false)
				assert.Zero(c, js.Conn().Stats().Reconnects)
			})
		})
	}
}
