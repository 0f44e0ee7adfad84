package natstest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/typed"
)

// A lossyLink is a distant link that loses the requests of some kinds.
type lossyLink struct {
	distantLink
	writes    atomic.Bool  // also those that only ask for the outcome of another
	commits   atomic.Int32 // how many of the next writes
	consumers atomic.Bool  // the requests that create one
}

// lossy returns a database behind a lossyLink, and its bucket b.
func (c *clusterTest) lossy(cfg kv.Config) (*lossyLink, *kv.DB, *kv.Bucket) {
	c.Helper()
	_, err := c.plain.Conn().Subscribe("lost.>", func(*nats.Msg) {}) // or the server reports no responders
	require.NoError(c, err)
	l := new(lossyLink)
	l.server = c.server
	l.EditRequests = l.divert
	db := c.openWith(jetStream(c, l.connect(c.T)))
	return l, db, c.ensure(db, cfg)
}

// divert gives the lost requests another subject.
func (l *lossyLink) divert(data []byte) []byte {
	write := []byte("PUB $KV.b.")
	if l.writes.Load() || bytes.Contains(data, write) && l.commits.Add(-1) >= 0 {
		data = bytes.ReplaceAll(data, write, []byte("PUB lost."))
	}
	if l.consumers.Load() {
		data = bytes.ReplaceAll(data, []byte("PUB $JS.API.CONSUMER.CREATE."), []byte("PUB lost."))
	}
	return data
}

// stopFeeds deletes the consumers of the bucket.
func (c *clusterTest) stopFeeds() {
	c.Helper()
	for name := range c.stream().ConsumerNames(c.ctx).Name() {
		require.NoError(c, c.stream().DeleteConsumer(c.ctx, name))
	}
}

func (c *clusterTest) lastRevision() uint64 { return c.stream().CachedInfo().State.LastSeq }

// While a writer is cut off, its write is stored and removed, and the server forgets its ID.
func TestClusterDoesNotRepeatWriteThatLeftNoTrace(t *testing.T) {
	for _, forgetsBy := range []string{"time", "restart"} {
		for _, existed := range []bool{false, true} {
			t.Run(fmt.Sprint(forgetsBy, "/", existed), func(t *testing.T) {
				onCluster(t, func(c *clusterTest) {
					dir, l := c.TempDir(), new(line)
					c.restart(l, dir, func() {})
					var deaf atomic.Bool
					link := &distantLink{server: l}
					link.EditResponses = func(data []byte) []byte {
						if deaf.Load() {
							return nil
						}
						return data
					}
					isolateTimers(c)
					nc := link.connect(c.T, nats.MaxReconnects(-1), nats.ReconnectWait(time.Second))
					b := c.ensure(c.openWith(jetStream(c, nc)), kv.Config{})
					c.put(b, "lasting", "")
					if existed {
						c.put(b, "job", "earlier")
					}
					time.Sleep(time.Second)
					deaf.Store(true)
					var writer sync.WaitGroup
					writer.Go(func() {
						if _, err := b.PutString(c.ctx, "job", "once"); err != nil {
							assert.ErrorIs(c, err, kv.ErrOutcomeUnknown)
						}
					})
					time.Sleep(2 * roundTrip)
					l.to(nil)
					time.Sleep(2 * roundTrip)
					require.NoError(c, c.plainBucket().Delete(c.ctx, "job"))
					require.NoError(c, c.plainBucket().PurgeDeletes(c.ctx, jetstream.DeleteMarkersOlderThan(-1)))
					last := c.lastRevision()
					deaf.Store(false)
					link.Delay(0) // see connect
					if forgetsBy == "restart" {
						c.restart(l, dir, func() {})
					} else {
						time.Sleep(3 * time.Minute)
						l.to(c.server)
					}
					writer.Wait()
					assert.Equal(c, last, c.lastRevision())
				})
			})
		}
	}
}

// The key of a lost write proves that it is not stored, although the feed misses other revisions.
func TestClusterRepeatsLostWriteInBusyBucket(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		l, _, b := c.lossy(kv.Config{})
		c.put(b, "old", "")
		for _, key := range []string{"old", "new"} {
			c.stopFeeds()
			time.AfterFunc(roundTrip, func() {
				for range 3 {
					assert.NoError(c, errOf(c.plainBucket().Put(c.ctx, "hot", nil)))
				}
			})
			before := c.lastRevision()
			l.commits.Store(1)
			assert.Equal(c, before+4, c.put(b, key, "1"))
		}
	})
}

func TestClusterDoesNotRepeatCommitAfterItsPremiseExpired(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		l, _, b := c.lossy(kv.Config{})
		c.put(b, "lease.ann", "", kv.KeyTTL(2*time.Second))
		l.writes.Store(true)
		time.AfterFunc(10*time.Second, func() { l.writes.Store(false) })
		_, err := b.Transact(c.ctx, func(tx *kv.Tx) error {
			for holder, err := range tx.Keys("lease.*") {
				return errors.Join(err, tx.PutString("done", holder))
			}
			return nil
		})
		assert.ErrorIs(c, err, kv.ErrOutcomeUnknown)
		assert.EqualValues(c, 1, c.lastRevision())
	})
}

func TestClusterCloseEndsSearchForOutcome(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		l, db, b := c.lossy(kv.Config{})
		l.consumers.Store(true)
		c.stopFeeds()
		require.NoError(c, errOf(c.plainBucket().Put(c.ctx, "unseen", nil)))
		l.commits.Store(1)
		ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
		defer cancel()
		var writer sync.WaitGroup
		writer.Go(func() { assert.ErrorIs(c, errOf(b.Put(ctx, "k", nil)), kv.ErrOutcomeUnknown) })
		time.Sleep(3 * time.Second)
		require.NoError(c, db.Close())
		assert.NoError(c, ctx.Err(), "Close has waited for the context of the write")
		writer.Wait()
	})
}

// A write whose context ends after it was sent can return before the copy has it.
func TestClusterViewsIncludeOwnWriteThatIsLate(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.distant(kv.Config{})
		c.put(b, "n", "1")
		m := typed.New[int](b).Map(">")
		require.NoError(c, errOf(m.All(c.ctx)))
		c.stopFeeds()
		ctx, cancel := context.WithTimeout(c.ctx, roundTrip/2)
		defer cancel()
		require.NoError(c, errOf(b.PutString(ctx, "n", "2")))
		n, _, err := m.Get(c.ctx, "n")
		require.NoError(c, err)
		assert.Equal(c, 2, n)
	})
}

// The removal precedes a write that the commit follows, so the transaction cannot precede it.
func TestClusterCommitsNoListingOfRemovedKeys(t *testing.T) {
	large := strings.Repeat("v", 1000)
	for name, remove := range map[string]func(c *clusterTest, other *kv.Bucket){
		"evicted": func(c *clusterTest, other *kv.Bucket) { c.put(other, "filler", large) },
		"erased": func(c *clusterTest, other *kv.Bucket) {
			assert.NoError(c, errOf(other.Erase(c.ctx, "job.1", 1)))
			c.put(other, "filler", "")
		},
	} {
		for delay := roundTrip / 10; delay < 3*roundTrip; delay += roundTrip / 2 {
			t.Run(fmt.Sprint(name, "/", delay), func(t *testing.T) {
				onCluster(t, func(c *clusterTest) {
					other := c.bucket(kv.Config{MaxBytes: 2000, Evict: name == "evicted"})
					c.put(other, "job.1", large)
					c.put(other, "job.2", "")
					b := c.distant(kv.Config{})
					var remover sync.WaitGroup
					remover.Go(func() {
						time.Sleep(delay)
						remove(c, other)
					})
					revision, err := b.Transact(c.ctx, moveFirst)
					require.NoError(c, err)
					remover.Wait()
					assert.Equal(c, map[uint64]string{3: "job.1", 4: "job.2"}[revision], c.values(b)["first"])
				})
			})
		}
	}
}

// Copies learn of an eviction at different revisions.
func TestClusterPositionHidesNoEviction(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		large := strings.Repeat("v", 1000)
		slow := c.bucket(kv.Config{MaxBytes: 2000, Evict: true})
		c.put(slow, "evicted", large)
		quick := c.bucket(kv.Config{})
		c.put(slow, "b", large)
		require.NoError(c, errOf(quick.Transact(c.ctx, moveFirst)))
		require.NotContains(c, c.values(quick), "evicted")
		position := slow.Position(c.put(slow, "c", ""))
		held := c.values(slow)
		require.Contains(c, held, "evicted")

		for _, b := range []*kv.Bucket{quick, c.bucket(kv.Config{})} {
			assert.ErrorIs(c, errOf(b.Watch(c.ctx, ">", kv.Resume(position))), kv.ErrPositionLost)
			assert.Equal(c, c.values(b), c.resumeCopy(b, position, held))
		}
	})
}

// resumeCopy returns what a Copy makes of a view at a position.
func (c *clusterTest) resumeCopy(b *kv.Bucket, position string, held map[string]string) map[string]string {
	c.Helper()
	view := maps.Clone(held)
	derived := b.Copy(">",
		func(e kv.Entry) error { view[e.Key] = string(e.Value); return nil },
		func(key string) error { delete(view, key); return nil })
	derived.Resume(position, maps.Keys(held))
	require.NoError(c, derived.Update(c.ctx))
	return view
}

func TestClusterResumedCopyFindsErasure(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.bucket(kv.Config{})
		c.put(b, "erased", "1")
		position := b.Position(c.put(b, "kept", "2"))
		held := c.values(b)
		require.NoError(c, errOf(b.Erase(c.ctx, "erased", 1)))
		assert.ErrorIs(c, errOf(b.Watch(c.ctx, ">", kv.Resume(position))), kv.ErrPositionLost)
		assert.Equal(c, map[string]string{"kept": "2"}, c.resumeCopy(c.bucket(kv.Config{}), position, held))
	})
}

func TestClusterDoesNotWarnOfLateAdvisory(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		var log bytes.Buffer
		db := c.open(natskv.LogCluster(slog.New(slog.NewTextHandler(&log, nil))))
		b := c.ensure(db, kv.Config{})
		require.NoError(c, c.plain.Conn().Publish("$JS.EVENT.ADVISORY.STREAM.CREATED.KV_b", nil))
		time.Sleep(time.Second)
		c.put(b, "k", "")
		require.NoError(c, db.Close())
		assert.NotContains(c, log.String(), "WARN")
	})
}

func TestClusterKeepsHeadersOrRefusesThem(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.bucket(kv.Config{})
		for _, headers := range []map[string][]string{
			{"Status": {"503"}}, {"Status": {"100"}, "Description": {"x"}}, {"lower-case": {"b", "a", "b"}}, {"Empty": {""}},
			{"a b": {"x"}}, {" a": {"x"}}, {"größe": {"größe"}}, {"a/b": {"x"}}, {"a@b": {"x"}}, {"Binary": {"a\x00\xff\tb"}},
			{"X-Nats-TTL": {"1"}}, {"Note": {"Nats-Rollup: all"}}, {"Note": {"Nats-Msg-Id: x"}}, {"X-KV-Operation": {"DEL"}},
			{"nats-ttl": {"1"}}, {"kv-operation": {"DEL"}}, {"Note": {"\u00a0x\u00a0"}}, {"Note": {"\vx\f"}},
		} {
			_, err := b.Put(c.ctx, "k", nil, kv.Headers(headers))
			if errors.Is(err, errors.ErrUnsupported) {
				continue
			}
			require.NoError(c, err, "%q", headers)
			e, err := b.Get(c.ctx, "k")
			require.NoError(c, err, "%q", headers)
			assert.EqualValues(c, headers, e.Headers)
			assert.Zero(c, e.Expires)
		}
	})
}

func TestPartialReplicaDoesNotDelayBatches(t *testing.T) {
	for _, pause := range []time.Duration{0, 300 * time.Millisecond, 3 * time.Second} {
		t.Run(pause.String(), func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				c.bucket(kv.Config{})
				db := kv.New()
				r, err := natskv.OpenReplica(c.ctx, db, connectTo(c.T, c.server), "b", natskv.OnlyKeys("in.*"))
				require.NoError(c, err)
				defer r.Close()
				refresh(c, r)
				w, err := c.ensure(db, kv.Config{}).Watch(c.ctx, "in.last", kv.UpdatesOnly())
				require.NoError(c, err)
				var lags []time.Duration
				for round := range 20 {
					began := time.Now()
					publishBatch(c, c.plain.Conn(), strconv.Itoa(round), "in.first", "in.last", "out")
					require.NoError(c, errOf(w.Next(c.ctx)))
					lags = append(lags, time.Since(began))
					time.Sleep(pause)
				}
				assert.Less(c, slices.Max(lags), 500*time.Millisecond, lags)
			})
		})
	}
}
