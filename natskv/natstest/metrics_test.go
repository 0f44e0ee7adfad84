package natstest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvexpvar"
	"github.com/revkv/kv/natskv"
)

// countersOf returns the metrics of bucket "b" without its sizes and its age.
func countersOf(db *kv.DB) kv.BucketMetrics {
	m := db.Metrics().Buckets["b"]
	return kv.BucketMetrics{
		Commits: m.Commits, ConditionRejections: m.ConditionRejections, LimitRejections: m.LimitRejections,
		Retries: m.Retries, Expired: m.Expired, Evicted: m.Evicted,
	}
}

// A countedEvent has a known effect on the counters each time that it is caused.
type countedEvent struct {
	config kv.Config
	cause  func(c *clusterTest, b *kv.Bucket, key string)
	want   kv.BucketMetrics // after three times
}

var countedEvents = map[string]countedEvent{
	"writes and batches": {
		want: kv.BucketMetrics{Commits: 9},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			c.put(b, key, "v")
			require.NoError(c, errOf(b.Apply(c.ctx, twoPuts()...)))
			require.NoError(c, errOf(b.Delete(c.ctx, key)))
		},
	},
	"reads and invalid calls": {
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			require.ErrorIs(c, errOf(b.Get(c.ctx, key)), kv.ErrKeyNotFound)
			require.ErrorIs(c, errOf(b.Put(c.ctx, "a b", nil)), kv.ErrInvalidKey)
			require.NoError(c, errOf(b.Transact(c.ctx, func(*kv.Tx) error { return nil })))
			require.Error(c, errOf(b.Transact(c.ctx, func(*kv.Tx) error { return errors.New("abort") })))
		},
	},
	"conditions": {
		want: kv.BucketMetrics{Commits: 3, ConditionRejections: 12},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			revision := c.put(b, key, "v")
			create := kv.CreateOp(key, nil)
			require.ErrorIs(c, errOf(b.Write(c.ctx, create)), kv.ErrKeyExists)
			require.ErrorIs(c, errOf(b.Update(c.ctx, key, nil, revision+1)), kv.ErrRevisionMismatch)
			require.ErrorIs(c, errOf(b.Apply(c.ctx, kv.PutOp("other", nil), create)), kv.ErrKeyExists)
			require.ErrorIs(c, errOf(b.Transact(c.ctx, func(tx *kv.Tx) error { return tx.Write(create) })), kv.ErrKeyExists)
		},
	},
	"large values": {
		config: kv.Config{MaxValueSize: 1000},
		want:   kv.BucketMetrics{LimitRejections: 6},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			put := kv.PutOp(key, make([]byte, 2000))
			require.ErrorIs(c, errOf(b.Write(c.ctx, put)), kv.ErrValueTooLarge)
			require.ErrorIs(c, errOf(b.Transact(c.ctx, func(tx *kv.Tx) error { return tx.Write(put) })), kv.ErrValueTooLarge)
		},
	},
	"a full bucket": {
		config: kv.Config{MaxBytes: 5000},
		want:   kv.BucketMetrics{Commits: 1, LimitRejections: 6},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			value := make([]byte, 3000)
			if key == "k0" {
				c.put(b, "filler", string(value))
			}
			put := kv.PutOp(key, value)
			require.ErrorIs(c, errOf(b.Write(c.ctx, put)), kv.ErrBucketFull)
			require.ErrorIs(c, errOf(b.Transact(c.ctx, func(tx *kv.Tx) error { return tx.Write(put) })), kv.ErrBucketFull)
		},
	},
	"a retried transaction": {
		want: kv.BucketMetrics{Commits: 6, Retries: 3},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			require.NoError(c, errOf(b.Transact(c.ctx, func(tx *kv.Tx) error {
				if _, err := tx.Get(key); errors.Is(err, kv.ErrKeyNotFound) {
					c.put(b, key, "conflict")
				}
				return tx.Write(kv.PutOp(key, nil))
			})))
		},
	},
	"a retried edit": {
		want: kv.BucketMetrics{Commits: 6, Retries: 3},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			require.NoError(c, errOf(b.Edit(c.ctx, key, func(old kv.Entry) ([]byte, error) {
				if old.Revision == 0 {
					c.put(b, key, "conflict")
				}
				return nil, nil
			})))
		},
	},
	"the TTL of a bucket": {
		config: kv.Config{TTL: time.Minute, History: 3},
		want:   kv.BucketMetrics{Commits: 12, Expired: 3},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			c.put(b, key, "old")
			c.put(b, key, "new")
			c.put(b, "deleted", "v")
			require.NoError(c, errOf(b.Delete(c.ctx, "deleted")))
			time.Sleep(2 * time.Minute)
		},
	},
	"the TTL of a key": {
		config: kv.Config{LimitMarkerTTL: time.Minute},
		want:   kv.BucketMetrics{Commits: 3, Expired: 3},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			c.put(b, key, "v", kv.KeyTTL(time.Minute))
			time.Sleep(3 * time.Minute)
		},
	},
	"eviction": {
		config: kv.Config{MaxBytes: 5000, Evict: true},
		want:   kv.BucketMetrics{Commits: 6, Evicted: 2},
		cause: func(c *clusterTest, b *kv.Bucket, key string) {
			c.put(b, key, string(make([]byte, 3000)))
			c.put(b, key, string(make([]byte, 3000)))
		},
	},
}

func TestMetricsCountEachEventInThreePlaces(t *testing.T) {
	places := map[string]func(*clusterTest) *kv.DB{
		"memory":  func(*clusterTest) *kv.DB { return kv.New() },
		"cluster": func(c *clusterTest) *kv.DB { return c.open() },
		"directory": func(c *clusterTest) *kv.DB {
			db, err := kv.Open(c.TempDir(), kv.SyncNever())
			require.NoError(c, err)
			return db
		},
	}
	for place, open := range places {
		for name, event := range countedEvents {
			if place == "cluster" && event.config.TTL > 0 {
				continue // see TestClusterMetricsCountExpiry
			}
			t.Run(place+"/"+name, func(t *testing.T) {
				onCluster(t, func(c *clusterTest) {
					db := open(c)
					defer db.Close()
					b := c.ensure(db, event.config)
					for i := range 3 {
						event.cause(c, b, fmt.Sprint("k", i))
					}
					want := event.want
					if place == "cluster" {
						want.Evicted = 0 // the server evicts
					}
					require.Equal(c, want, countersOf(db))

					stats, err := kvexpvar.Read(c.ctx, db)
					require.NoError(c, err)
					s := stats["b"]
					require.Equal(c, want, kv.BucketMetrics{
						Commits: want.Commits, ConditionRejections: s.ConditionRejections, LimitRejections: s.LimitRejections,
						Retries: s.Retries, Expired: s.Expired, Evicted: s.Evicted,
					})
				})
			})
		}
	}
}

// A server applies the TTL of a bucket by the real clock, even in a bubble.
func TestClusterMetricsCountExpiry(t *testing.T) {
	t.Parallel()
	s := start(t, t.TempDir())
	c := &clusterTest{T: t, ctx: t.Context(), server: s, plain: connectTo(t, s)}
	db := c.open(natskv.FreshReads())
	b := c.ensure(db, kv.Config{TTL: 500 * time.Millisecond})
	for i := range 3 {
		c.put(b, fmt.Sprint("k", i), "v")
	}
	eventually(t, "the cache drops the keys", func() bool {
		require.Error(t, errOf(b.Get(c.ctx, "missing")))
		return db.Metrics().Buckets["b"].Values == 0
	})
	require.Equal(t, kv.BucketMetrics{Commits: 3, Expired: 3}, countersOf(db))
}

func TestClusterMetricsCountRoundTrips(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		link := &distantLink{server: c.server}
		db := c.openWith(jetStream(c, link.connect(c.T)))
		b := c.ensure(db, kv.Config{})
		for range 4 {
			c.put(b, "k", "v")
			require.NoError(c, errOf(b.Apply(c.ctx, twoPuts()...)))
		}
		trips := db.Metrics().RoundTrips
		require.EqualValues(c, 8, trips.Count)
		require.Equal(c, 8*roundTrip, trips.Sum)
	})
}

func TestClusterMetricsCountUnknownOutcomes(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		l, db, b := c.lossy(kv.Config{})
		l.writes.Store(true)
		for _, write := range []func(context.Context) error{
			func(ctx context.Context) error { return errOf(b.Put(ctx, "k", nil)) },
			func(ctx context.Context) error { return errOf(b.Apply(ctx, twoPuts()...)) },
			func(ctx context.Context) error {
				return errOf(b.Transact(ctx, func(tx *kv.Tx) error { return tx.Write(kv.PutOp("t", nil)) }))
			},
		} {
			ctx, cancel := context.WithTimeout(c.ctx, 10*roundTrip)
			require.ErrorIs(c, write(ctx), kv.ErrOutcomeUnknown)
			cancel()
			time.Sleep(time.Minute)
		}
		require.EqualValues(c, 3, db.Metrics().UnknownOutcomes)
		require.Zero(c, countersOf(db))
	})
}

func TestClusterMetricsCountResyncsAndAge(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		dir, l := c.TempDir(), new(line)
		c.restart(l, dir, func() {})
		js := l.connect(c.T)
		db := c.openWith(js)
		b := c.ensure(db, kv.Config{})
		c.put(b, "kept", "v")
		for resyncs := range 3 {
			require.EqualValues(c, resyncs, db.Metrics().Resyncs)
			backup := c.TempDir()
			c.restart(l, dir, func() { require.NoError(c, os.CopyFS(backup, os.DirFS(dir))) })
			c.put(b, "lost", "v")
			dir = backup
			c.restart(l, dir, func() {})
			time.Sleep(time.Minute + 123*time.Millisecond) // between the ticks of the database
		}
		sent := js.Conn().Stats().OutMsgs
		require.LessOrEqual(c, db.Metrics().Buckets["b"].CacheAge, 10*time.Second)
		require.Equal(c, sent, js.Conn().Stats().OutMsgs)

		l.to(nil)
		time.Sleep(time.Minute)
		require.GreaterOrEqual(c, db.Metrics().Buckets["b"].CacheAge, time.Minute)
	})
}
