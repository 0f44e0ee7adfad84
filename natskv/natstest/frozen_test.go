package natstest

import (
	"context"
	"fmt"
	"net"
	"os"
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
				time.Sleep(25 * time.Second)
				for _, has := range views {
					assert.True(c, has("k"))
				}
				time.Sleep(time.Minute)
				assert.EqualValues(c, 1, js.Conn().Stats().Reconnects)
			})
		})
	}
}

// A link that has carried the program's writes so far has no backlog of them.
func TestFrozenServerIsLeftBesideABusyPublisher(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		c.bucket(kv.Config{})
		link := &distantLink{server: c.server}
		js := link.connectNear(c.T)
		followers["replica"](c, js, "b")
		time.Sleep(300 * time.Millisecond) // events of the same instant as a sample have no order
		for second := range 35 {
			if second == 10 {
				link.Mute()
			}
			require.NoError(c, js.Conn().Publish("own", make([]byte, 100_000)))
			time.Sleep(time.Second)
		}
		assert.EqualValues(c, 1, js.Conn().Stats().Reconnects)
	})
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
		if isSlow.Load() && len(data) > 1000 { // a handshake must not wait in a bubble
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

// A stallingLink admits no connection and passes no traffic while it stalls.
type stallingLink struct {
	distantLink
	until atomic.Int64
}

func (l *stallingLink) remaining() time.Duration { return time.Until(time.Unix(0, l.until.Load())) }

func (l *stallingLink) InProcessConn() (net.Conn, error) {
	if l.remaining() > 0 {
		return nil, os.ErrDeadlineExceeded
	}
	return l.distantLink.InProcessConn()
}

func TestStalledNetworkIsNotLeft(t *testing.T) {
	for name, follow := range followers {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				writer := c.bucket(kv.Config{})
				link := &stallingLink{server: c.server}
				hold := func(data []byte) []byte {
					time.Sleep(link.remaining())
					return data
				}
				link.EditRequests, link.EditResponses = hold, hold
				isolateTimers(c.T)
				nc, err := nats.Connect("", nats.InProcessServer(link))
				require.NoError(c, err)
				c.Cleanup(nc.Close)
				has := follow(c, jetStream(c.T, nc), "b")
				own, err := nc.SubscribeSync("own")
				require.NoError(c, err)
				require.NoError(c, nc.Flush())

				link.until.Store(time.Now().Add(160 * time.Second).UnixNano())
				require.NoError(c, c.plain.Conn().Publish("own", nil))
				require.NoError(c, errOf(writer.Put(c.ctx, "k", nil)))
				assert.NoError(c, errOf(own.NextMsg(3*time.Minute)))
				time.Sleep(time.Minute)
				assert.True(c, has("k"))
				assert.Zero(c, nc.Stats().Reconnects)
			})
		})
	}
}

// Large messages go both ways, so the connection is silent, and its requests are late too.
func TestLinkThatIsSlowBothWaysIsNotLeft(t *testing.T) {
	for _, sentBefore := range []int{0, 900_000} {
		t.Run(fmt.Sprint("sent while fast=", sentBefore), func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				writer := c.bucket(kv.Config{})
				var isSlow atomic.Bool
				link := &distantLink{server: c.server}
				link.EditRequests, link.EditResponses = throttle(&isSlow), throttle(&isSlow)
				js := link.connectNear(c.T)
				followers["replica"](c, js, "b")
				for range 10 {
					require.NoError(c, js.Conn().Publish("own", make([]byte, sentBefore)))
					time.Sleep(time.Second)
				}
				time.Sleep(3 * time.Minute)

				isSlow.Store(true)
				require.NoError(c, errOf(writer.Put(c.ctx, "k", make([]byte, 900_000))))
				for range 25 {
					require.NoError(c, js.Conn().Publish("own", make([]byte, 30_000)))
				}
				time.Sleep(2 * time.Minute)
				isSlow.Store(false)
				assert.Zero(c, js.Conn().Stats().Reconnects)
			})
		})
	}
}

func TestSlowLinkDownloadsEachValueOnce(t *testing.T) {
	const rate, size, values = 50_000, 900_000, 3
	for name, follow := range followers {
		for _, isOpen := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/open=", isOpen), func(t *testing.T) {
				onCluster(t, func(c *clusterTest) {
					writer := c.bucket(kv.Config{})
					var received atomic.Int64
					link := &distantLink{server: c.server}
					link.EditResponses = func(data []byte) []byte {
						if received.Add(int64(len(data))) > 1000 { // a handshake must not wait in a bubble
							time.Sleep(time.Duration(len(data)) * time.Second / rate)
						}
						return data
					}
					js := link.connectNear(c.T)
					var has func(string) bool
					if isOpen {
						has = follow(c, js, "b")
					}
					for i := range values {
						require.NoError(c, errOf(writer.Put(c.ctx, fmt.Sprint(i), make([]byte, size))))
					}
					began := time.Now()
					if !isOpen {
						has = follow(c, js, "b")
					}
					const limit = 2 * values * size / rate * time.Second
					for !has(fmt.Sprint(values-1)) && time.Since(began) < limit {
						time.Sleep(time.Second)
					}
					assert.Less(c, time.Since(began), limit)
					time.Sleep(time.Minute)
					assert.Less(c, received.Load(), int64(values*size+size/2))
				})
			})
		}
	}
}

func TestUnansweredWriteOfAReplicaHasAnUnknownOutcome(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		c.bucket(kv.Config{})
		link := &distantLink{server: c.server}
		r, err := natskv.OpenReplica(c.ctx, kv.New(), link.connectNear(c.T, nats.NoReconnect()), "b")
		require.NoError(c, err)
		defer r.Close()
		revision, err := r.Put(c.ctx, "k", nil)
		require.NoError(c, err)
		link.Mute()
		for name, write := range map[string]func(context.Context) error{
			"put":    func(ctx context.Context) error { return errOf(r.Put(ctx, "k", nil)) },
			"create": func(ctx context.Context) error { return errOf(r.Create(ctx, "new", nil)) },
			"update": func(ctx context.Context) error { return errOf(r.Update(ctx, "k", nil, revision)) },
			"delete": func(ctx context.Context) error { return r.Delete(ctx, "k") },
			"purge":  func(ctx context.Context) error { return r.Purge(ctx, "k") },
		} {
			ctx, cancel := context.WithTimeout(c.ctx, time.Second)
			assert.ErrorIs(c, write(ctx), kv.ErrOutcomeUnknown, name)
			assert.NotErrorIs(c, write(ctx), kv.ErrOutcomeUnknown, "%s with a context that is done", name)
			cancel()
		}
	})
}
