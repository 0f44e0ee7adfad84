package natstest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// keepWriting calls write at an interval, until the result is called or the test ends.
func (c *clusterTest) keepWriting(interval time.Duration, write func(i int)) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			write(i)
			time.Sleep(interval)
		}
	})
	stop = func() {
		cancel()
		writer.Wait()
	}
	c.Cleanup(stop)
	return stop
}

// publish writes a key of the bucket b without waiting for a response.
func (c *clusterTest) publish(key string, value []byte) {
	assert.NoError(c, c.plain.Conn().Publish("$KV.b."+key, value))
}

// filledPlain creates the plain bucket b with the keys k0, k1 and so on.
func (c *clusterTest) filledPlain(cfg jetstream.KeyValueConfig, keys, size int) jetstream.KeyValue {
	cfg.Bucket = "b"
	b, err := c.plain.CreateKeyValue(c.ctx, cfg)
	require.NoError(c, err)
	for i := range keys {
		require.NoError(c, errOf(b.Put(c.ctx, fmt.Sprint("k", i), make([]byte, size))))
	}
	return b
}

// A wrapper hides a bucket of the client.
type wrapper struct{ jetstream.KeyValue }

type withoutStatus struct {
	jetstream.KeyValue
	err error
}

func (w withoutStatus) Status(context.Context) (jetstream.KeyValueStatus, error) { return nil, w.err }

type wrappingJetStream struct{ jetstream.JetStream }

func (js wrappingJetStream) KeyValue(ctx context.Context, name string) (jetstream.KeyValue, error) {
	b, err := js.JetStream.KeyValue(ctx, name)
	return wrapper{b}, err
}

// copyKeys copies a bucket, calls f after each entry, and returns the keys of the copy.
func (c *clusterTest) copyKeys(source jetstream.KeyValue, f func(natskv.CopyProgress)) ([]string, error) {
	target, err := natskv.New(kv.New()).CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "copy"})
	require.NoError(c, err)
	if _, err := natskv.Copy(c.ctx, target, source, natskv.OnCopied(f)); err != nil {
		return nil, err
	}
	return target.Keys(c.ctx)
}

// The values exceed the window of flow control, so the last keys are overwritten before their turn.
func TestCopyHasKeysThatAreOverwrittenBeforeTheirTurn(t *testing.T) {
	const keys, size, pace = 600, 10 << 10, 10 * time.Millisecond
	for _, history := range []uint8{1, 3} {
		for _, wrapped := range []bool{false, true} {
			onCluster(t, func(c *clusterTest) {
				source := c.filledPlain(jetstream.KeyValueConfig{History: history}, keys, size)
				if wrapped {
					source = wrapper{source}
				}
				c.keepWriting(time.Millisecond, func(i int) {
					c.publish(fmt.Sprint("k", (keys-5+i%50)%keys), nil) // the last 5 and the first 45
				})
				began := time.Now()
				copied, err := c.copyKeys(source, func(natskv.CopyProgress) { time.Sleep(pace) })
				require.NoError(c, err)
				assert.Len(c, copied, keys, "history %d, wrapped %v", history, wrapped)
				assert.Less(c, time.Since(began), 2*keys*pace, "it does not copy each overwrite")
			})
		}
	}
}

// The writers are faster than the copy, but touch none of its entries.
func TestCopyIgnoresLaterKeys(t *testing.T) {
	for kind := range 3 {
		onCluster(t, func(c *clusterTest) {
			const keys, size = 500, 10 << 10
			b := c.filledPlain(jetstream.KeyValueConfig{}, keys, size)
			source := []jetstream.KeyValue{b, wrapper{b}, withoutStatus{b, errors.New("not allowed")}}[kind]
			var writing sync.Once
			copied, err := c.copyKeys(source, func(natskv.CopyProgress) {
				writing.Do(func() {
					c.keepWriting(2*time.Millisecond, func(i int) { c.publish(fmt.Sprint("new", i%1500), make([]byte, size)) })
				})
				time.Sleep(10 * time.Millisecond)
			})
			require.NoError(c, err)
			assert.Len(c, copied, keys)
		})
	}
}

// New keys arrive faster than they are copied, so the key "hot" is always overwritten before its turn.
func TestCopyThatCannotCatchUpFails(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const size = 10 << 10
		source := wrapper{c.filledPlain(jetstream.KeyValueConfig{}, 1000, size)}
		c.keepWriting(5*time.Millisecond, func(i int) {
			c.publish("hot", nil)
			c.publish(fmt.Sprint("new", i), make([]byte, size))
		})
		time.Sleep(time.Millisecond)
		_, err := c.copyKeys(source, func(natskv.CopyProgress) { time.Sleep(10 * time.Millisecond) })
		assert.ErrorContains(c, err, "faster than it is copied")
	})
}

func TestCopyFailsIfTheServerDoesNotTellTheEndOfAWrapper(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		source := withoutStatus{c.filledPlain(jetstream.KeyValueConfig{}, 2, 1), nats.ErrTimeout}
		assert.ErrorIs(c, errOf(c.copyKeys(source, func(natskv.CopyProgress) {})), nats.ErrTimeout)
	})
}

func TestCopyReadsAMirror(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		c.filledPlain(jetstream.KeyValueConfig{}, 2, 1)
		mirror, err := c.plain.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "m", Mirror: &jetstream.StreamSource{Name: "b"}})
		require.NoError(c, err)
		time.Sleep(5 * time.Second)
		copied, err := c.copyKeys(mirror, func(natskv.CopyProgress) {})
		require.NoError(c, err)
		assert.Equal(c, []string{"k0", "k1"}, copied)
	})
}

func TestCopyContinuesAfterAReconnect(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const keys = 1000
		c.filledPlain(jetstream.KeyValueConfig{}, keys, 10<<10)
		link := &distantLink{server: c.server}
		source, err := jetStream(c, link.connect(c.T)).KeyValue(c.ctx, "b")
		require.NoError(c, err)
		link.Delay(0)
		entries := 0
		copied, err := c.copyKeys(source, func(natskv.CopyProgress) {
			if entries++; entries == 10 {
				link.Sever()
			}
		})
		require.NoError(c, err)
		assert.Len(c, copied, keys)
		assert.Equal(c, keys, entries)
	})
}

func TestCopyOfADeletedSourceFails(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		source := c.filledPlain(jetstream.KeyValueConfig{}, 1000, 10<<10)
		var once sync.Once
		_, err := c.copyKeys(source, func(natskv.CopyProgress) {
			once.Do(func() { assert.NoError(c, c.plain.DeleteKeyValue(c.ctx, "b")) })
		})
		assert.ErrorIs(c, err, jetstream.ErrStreamNotFound)
	})
}

// The link imitates a server whose count of pending messages is too low.
func TestListingsDoNotTrustTheCountOfTheServer(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		c.filledPlain(jetstream.KeyValueConfig{History: 5}, 4, 1)
		require.NoError(c, c.plainBucket().Delete(c.ctx, "k1"))
		link, pending := &distantLink{server: c.server}, regexp.MustCompile(`(\$JS\.ACK\.\S+)\.\d+ `)
		link.EditResponses = func(data []byte) []byte { return pending.ReplaceAll(data, []byte("$1.0 ")) }
		origin := c.replicaOf(jetStream(c, link.connect(c.T))).Origin()

		keys, err := origin.Keys(c.ctx)
		require.NoError(c, err)
		assert.Equal(c, []string{"k0", "k2", "k3"}, keys)
		lister, err := origin.ListKeysFiltered(c.ctx, "k0", "k1", "k2", "k3", "other.>")
		require.NoError(c, err)
		var listed []string
		for key := range lister.Keys() {
			listed = append(listed, key)
		}
		assert.Equal(c, keys, listed)

		client, err := jetStream(c, link.connect(c.T)).KeyValue(c.ctx, "b")
		require.NoError(c, err)
		for _, source := range []jetstream.KeyValue{client, wrapper{client}} {
			copied, err := c.copyKeys(source, func(natskv.CopyProgress) {})
			require.NoError(c, err)
			assert.Equal(c, keys, copied)
		}
	})
}

// A slowPurger is a connection to a server that takes a while for each purge.
type slowPurger struct {
	net.Conn
	server *server.Server
	each   time.Duration
	purges atomic.Int64
}

func (s *slowPurger) InProcessConn() (_ net.Conn, err error) {
	s.Conn, err = s.server.InProcessConn()
	return s, err
}

func (s *slowPurger) Write(data []byte) (int, error) {
	purge := []byte("PUB $JS.API.STREAM.PURGE.")
	for part := range bytes.SplitAfterSeq(data, purge) {
		if _, err := s.Conn.Write(part); err != nil {
			return 0, err
		}
		if bytes.HasSuffix(part, purge) {
			s.purges.Add(1)
			time.Sleep(s.each)
		}
	}
	return len(data), nil
}

// slowPurges returns a connection on which each purge takes a while, and their count.
func (c *clusterTest) slowPurges(each time.Duration) (jetstream.JetStream, *atomic.Int64) {
	slow := &slowPurger{server: c.server, each: each}
	link := &distantLink{server: slow}
	js := jetStream(c, link.connect(c.T))
	link.Delay(time.Millisecond)
	return js, &slow.purges
}

func TestSlowPurgesAreSentOnce(t *testing.T) {
	const keys, toFindTimeout = 40, 3
	calls := map[string]func(*clusterTest, jetstream.JetStream) error{
		"cluster": func(c *clusterTest, js jetstream.JetStream) error {
			b, err := c.openWith(js).Bucket(c.ctx, "b")
			require.NoError(c, err)
			return b.PurgeDeletes(c.ctx, 0)
		},
		"replica": func(c *clusterTest, js jetstream.JetStream) error {
			return c.replicaOf(js).PurgeDeletes(c.ctx, jetstream.DeleteMarkersOlderThan(-1))
		},
	}
	for name, purgeDeletes := range calls {
		for _, each := range []time.Duration{250 * time.Millisecond, 3 * time.Second} {
			t.Run(fmt.Sprint(name, "/", each), func(t *testing.T) {
				onCluster(t, func(c *clusterTest) {
					b := c.filledPlain(jetstream.KeyValueConfig{History: 5}, keys, 1)
					for i := range keys {
						require.NoError(c, b.Delete(c.ctx, fmt.Sprint("k", i)))
					}
					js, sent := c.slowPurges(each)
					require.NoError(c, purgeDeletes(c, js))
					assert.Zero(c, c.stream().CachedInfo().State.Msgs)
					assert.LessOrEqual(c, sent.Load(), int64(keys+toFindTimeout))
				})
			})
		}
	}
}

func TestLostPurgesCostOneTimeoutEach(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const keys, lost = 600, 6
		plain := c.filledPlain(jetstream.KeyValueConfig{History: 5}, keys, 1)
		for i := range keys {
			require.NoError(c, plain.Delete(c.ctx, fmt.Sprint("k", i)))
		}
		link, purges := &distantLink{server: c.server}, 0
		link.EditRequests = func(data []byte) []byte {
			return regexp.MustCompile(`PURGE\.KV_b _INBOX`).ReplaceAllFunc(data, func(purge []byte) []byte {
				if purges++; purges%(keys/lost) == 0 {
					return []byte("PURGE.KV_b _NOBOX") // nobody receives the response
				}
				return purge
			})
		}
		js := jetStream(c, link.connect(c.T))
		link.Delay(time.Millisecond)
		b, err := c.openWith(js).Bucket(c.ctx, "b")
		require.NoError(c, err)
		began := time.Now()
		require.NoError(c, b.PurgeDeletes(c.ctx, 0))
		assert.InDelta(c, lost, time.Since(began).Seconds(), 2)
	})
}

func (c *clusterTest) replicaOf(js jetstream.JetStream) *natskv.Replica {
	db := kv.New()
	c.Cleanup(func() { _ = db.Close() })
	r, err := natskv.OpenReplica(c.ctx, db, js, "b")
	require.NoError(c, err)
	return r
}

func TestPurgeDeletesTakesNoKeyForAPattern(t *testing.T) {
	all := jetstream.DeleteMarkersOlderThan(-1)
	for name, purgeDeletes := range map[string]func(*clusterTest) error{
		"replica": func(c *clusterTest) error { return c.replicaOf(c.plain).PurgeDeletes(c.ctx, all) },
		"wrapper": func(c *clusterTest) error {
			r := c.replicaOf(wrappingJetStream{c.plain})
			assert.ErrorIs(c, r.PurgeDeletes(c.ctx, all), errors.ErrUnsupported)
			return c.replicaOf(c.plain).PurgeDeletes(c.ctx, all)
		},
		"cluster": func(c *clusterTest) error {
			b, err := c.open().Bucket(c.ctx, "b")
			require.NoError(c, err)
			return b.PurgeDeletes(c.ctx, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				b := c.filledPlain(jetstream.KeyValueConfig{History: 5}, 2, 1)
				require.NoError(c, b.Delete(c.ctx, "k0"))
				for _, key := range []string{"*", ">"} {
					marker := &nats.Msg{Subject: "$KV.b." + key, Header: nats.Header{"KV-Operation": {"DEL"}}}
					require.NoError(c, errOf(c.plain.PublishMsg(c.ctx, marker)))
				}
				require.NoError(c, purgeDeletes(c))
				assert.NoError(c, errOf(b.Get(c.ctx, "k1")))
				assert.ErrorIs(c, errOf(b.History(c.ctx, "k0")), jetstream.ErrKeyNotFound)
			})
		})
	}
}

// A plain client overwrites the key all the time, so some of its revisions always expire.
func TestHealthyServerGivesNoUnknownOutcome(t *testing.T) {
	writes := map[string]func(*clusterTest, *kv.Bucket, time.Duration) error{
		"Put": func(c *clusterTest, b *kv.Bucket, ttl time.Duration) error {
			return errOf(b.Put(c.ctx, "k", nil, kv.KeyTTL(ttl)))
		},
		"Purge": func(c *clusterTest, b *kv.Bucket, _ time.Duration) error { return errOf(b.Purge(c.ctx, "k")) },
		"Apply": func(c *clusterTest, b *kv.Bucket, ttl time.Duration) error {
			return errOf(b.Apply(c.ctx, kv.PutOp("k", nil, kv.KeyTTL(ttl)), kv.CreateOp(fmt.Sprint("id", time.Now().UnixNano()), nil)))
		},
	}
	for _, cfg := range []kv.Config{
		{History: 64, TTL: 2 * time.Second},
		{History: 64, TTL: time.Second},
		{History: 5, TTL: 2 * time.Second},
		{History: 64, TTL: 2 * time.Second, LimitMarkerTTL: time.Second},
		{TTL: 2 * time.Second, LimitMarkerTTL: time.Second},
	} {
		for _, interval := range []time.Duration{50 * time.Millisecond, 400 * time.Millisecond} {
			for name, write := range writes {
				t.Run(fmt.Sprint(name, "/", cfg.History, "/", cfg.TTL, "/", cfg.LimitMarkerTTL, "/", interval), func(t *testing.T) {
					onCluster(t, func(c *clusterTest) {
						link := &distantLink{server: c.server}
						js := jetStream(c, link.connect(c.T))
						link.Delay(150 * time.Millisecond)
						b := c.ensure(c.openWith(js), cfg)
						c.keepWriting(interval, func(int) { c.publish("k", nil) })
						for i := range 8 {
							time.Sleep(cfg.TTL + time.Duration(i)*70*time.Millisecond)
							assert.NoError(c, write(c, b, max(cfg.TTL*3/4, cfg.LimitMarkerTTL)))
						}
					})
				})
			}
		}
	}
}
