package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv"
)

// In these benchmarks, "kv" is natskv.OpenCluster, and "nats-server" is the plain client. Each has a
// bucket of its own on the same three servers, and is connected to the bucket's leader over TCP.
// ClusterTransact also runs on a single server, where "nats-batch" is the plain client with atomic batches.

const (
	clusterSize = 3
	clusterKeys = 1000
)

// A cluster is servers in this process, with a client of the first one.
type cluster struct {
	servers []*server.Server
	js      jetstream.JetStream
}

func startCluster(b *testing.B) *cluster {
	// The first server needs a route before any other one has a port, so it gets one that leads nowhere.
	nowhere, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	b.Cleanup(func() { _ = nowhere.Close() })
	c := new(cluster)
	for route := nowhere.Addr(); len(c.servers) < clusterSize; route = c.servers[0].ClusterAddr() {
		c.addServer(b, &server.Options{
			Cluster: server.ClusterOpts{Name: "bench", Host: "127.0.0.1", Port: server.RANDOM_PORT},
			Routes:  []*url.URL{{Scheme: "nats", Host: route.String()}},
		})
	}
	leadsAll := func(s *server.Server) bool { return len(s.JetStreamClusterPeers()) == clusterSize }
	awaitCluster(b, "the servers form a cluster", func() bool { return slices.ContainsFunc(c.servers, leadsAll) })
	c.connect(b, c.servers[0].ClientURL())
	return c
}

// startSingleServer starts a server without peers, and connects to it with an added round-trip time.
func startSingleServer(b *testing.B, latency time.Duration) *cluster {
	c := new(cluster)
	c.addServer(b, &server.Options{})
	if latency == 0 {
		c.connect(b, c.servers[0].ClientURL())
		return c
	}
	link, err := proxy.Listen(c.servers[0].Addr().String)
	require.NoError(b, err)
	b.Cleanup(link.Close)
	link.Delay(latency / 2)
	c.connect(b, link.URL())
	return c
}

// addServer completes the options of a server, and starts it.
func (c *cluster) addServer(b *testing.B, o *server.Options) {
	o.ServerName = fmt.Sprint("n", len(c.servers))
	o.Host, o.Port = "127.0.0.1", server.RANDOM_PORT
	o.JetStream, o.StoreDir = true, b.TempDir()
	o.NoLog, o.NoSigs = true, true
	s, err := server.NewServer(o)
	require.NoError(b, err)
	s.Start()
	b.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	require.True(b, s.ReadyForConnections(serverTimeout), "nats-server does not start")
	c.servers = append(c.servers, s)
}

func (c *cluster) connect(b *testing.B, url string) {
	conn, err := nats.Connect(url, nats.Timeout(serverTimeout))
	require.NoError(b, err)
	b.Cleanup(conn.Close)
	c.js, err = jetstream.New(conn, jetstream.WithDefaultTimeout(serverTimeout))
	require.NoError(b, err)
}

func awaitCluster(b *testing.B, what string, holds func() bool) {
	require.Eventually(b, holds, 3*serverTimeout, 50*time.Millisecond, what)
}

func (c *cluster) open(b *testing.B) *kv.DB {
	db, err := natskv.OpenCluster(b.Context(), c.js)
	require.NoError(b, err)
	return db
}

// create creates a bucket that the first server leads, and fills it with version 0 of the data.
func (c *cluster) create(b *testing.B, name string, data *dataset) {
	db := c.open(b)
	bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: name})
	require.NoError(b, err)
	loadBucket(b, bucket, data)
	require.NoError(b, db.Close())
	awaitCluster(b, "the first server leads", func() bool {
		if len(c.servers) == 1 || c.servers[0].JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, "KV_"+name) {
			return true
		}
		request := []byte(`{"placement":{"preferred":"n0"}}`)
		_, _ = c.js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN.KV_"+name, request, time.Second) // checked above
		return false
	})
	awaitCluster(b, "the leader accepts writes", func() bool {
		ctx, cancel := context.WithTimeout(b.Context(), time.Second)
		defer cancel()
		_, err := c.js.Publish(ctx, "$KV."+name+"."+data.keys[0], data.value(0, 0))
		return err == nil
	})
}

func loadBucket(b *testing.B, bucket *kv.Bucket, data *dataset) {
	_, err := bucket.Load(b.Context(), func(yield func(string, []byte) bool) {
		for i, key := range data.keys {
			if !yield(key, data.value(i, 0)) {
				return
			}
		}
	})
	require.NoError(b, err)
}

// clusterCalls are the calls of one engine.
type clusterCalls struct {
	get  func(key string) ([]byte, error)
	put  func(key string, value []byte) error
	swap func(key, other string) error // exchanges two values
}

func bucketCalls(ctx context.Context, bucket *kv.Bucket) clusterCalls {
	return clusterCalls{
		get: func(key string) ([]byte, error) {
			e, err := bucket.Get(ctx, key)
			return e.Value, err
		},
		put: func(key string, value []byte) error {
			_, err := bucket.Put(ctx, key, value)
			return err
		},
		swap: func(key, other string) error {
			_, err := bucket.Transact(ctx, func(tx *kv.Tx) error {
				first, err := tx.Get(key)
				if err != nil {
					return err
				}
				second, err := tx.Get(other)
				if err != nil {
					return err
				}
				if err := tx.Put(key, second.Value); err != nil {
					return err
				}
				return tx.Put(other, first.Value)
			})
			return err
		},
	}
}

// An exchange writes the value of each of two entries to the key of the other, if they are the newest.
type exchange func(first, second jetstream.KeyValueEntry) error

// byUpdates is not atomic.
func byUpdates(ctx context.Context, bucket jetstream.KeyValue) exchange {
	return func(first, second jetstream.KeyValueEntry) error {
		if _, err := bucket.Update(ctx, first.Key(), second.Value(), first.Revision()); err != nil {
			return err
		}
		_, err := bucket.Update(ctx, second.Key(), first.Value(), second.Revision())
		return err
	}
}

// byBatch sends an atomic batch, and waits only for the answer to its last message.
func byBatch(ctx context.Context, js jetstream.JetStream) exchange {
	return func(first, second jetstream.KeyValueEntry) error {
		id := rand.Text()
		message := func(sequence string, old jetstream.KeyValueEntry, value []byte) *nats.Msg {
			return &nats.Msg{Subject: "$KV." + old.Bucket() + "." + old.Key(), Data: value, Header: nats.Header{
				"Nats-Batch-Id":                     {id},
				"Nats-Batch-Sequence":               {sequence},
				jetstream.ExpectedLastSubjSeqHeader: {fmt.Sprint(old.Revision())},
			}}
		}
		if err := js.Conn().PublishMsg(message("1", first, second.Value())); err != nil {
			return err
		}
		last := message("2", second, first.Value())
		last.Header.Set("Nats-Batch-Commit", "1")
		_, err := js.PublishMsg(ctx, last)
		return err
	}
}

// plainCalls has no transactions: its swap is two reads and an exchange.
func plainCalls(ctx context.Context, bucket jetstream.KeyValue, write exchange) clusterCalls {
	return clusterCalls{
		get: func(key string) ([]byte, error) {
			e, err := bucket.Get(ctx, key)
			if err != nil {
				return nil, err
			}
			return e.Value(), nil
		},
		put: func(key string, value []byte) error {
			_, err := bucket.Put(ctx, key, value)
			return err
		},
		swap: func(key, other string) error {
			first, err := bucket.Get(ctx, key)
			if err != nil {
				return err
			}
			second, err := bucket.Get(ctx, other)
			if err != nil {
				return err
			}
			return write(first, second)
		},
	}
}

// calls returns the calls of an engine on a new bucket with the data.
func (c *cluster) calls(b *testing.B, engine string, data *dataset) clusterCalls {
	ctx := b.Context()
	if engine == "memory" {
		bucket, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: engine})
		require.NoError(b, err)
		loadBucket(b, bucket, data)
		return bucketCalls(ctx, bucket)
	}
	c.create(b, engine, data)
	b.Cleanup(func() { require.NoError(b, c.js.DeleteKeyValue(context.Background(), engine)) }) // for -count
	if engine != "kv" {
		bucket, err := c.js.KeyValue(ctx, engine)
		require.NoError(b, err)
		if engine == "nats-batch" {
			return plainCalls(ctx, bucket, byBatch(ctx, c.js))
		}
		return plainCalls(ctx, bucket, byUpdates(ctx, bucket))
	}
	db := c.open(b)
	b.Cleanup(func() { require.NoError(b, db.Close()) })
	bucket, err := db.Bucket(ctx, engine)
	require.NoError(b, err)
	return bucketCalls(ctx, bucket)
}

// requireValues waits until each key has its value. Any server may answer a plain client, so its
// reads can lag.
func requireValues(b *testing.B, calls clusterCalls, keys []string, values [][]byte) {
	for i, key := range keys {
		hasValue := func() bool {
			value, err := calls.get(key)
			return err == nil && slices.Equal(value, values[i])
		}
		if !hasValue() {
			awaitCluster(b, key+" has its value", hasValue)
		}
	}
}

// firstValues returns version 0 of each key.
func firstValues(data *dataset) [][]byte {
	values := make([][]byte, len(data.keys))
	for i := range values {
		values[i] = data.value(i, 0)
	}
	return values
}

// benchmarkCluster measures an operation, which keeps the expected values up to date.
func benchmarkCluster(b *testing.B, engines []string, op func(calls clusterCalls, data *dataset, values [][]byte, n int) error) {
	c, data := startCluster(b), newDataset(clusterKeys)
	each(b, engines, func(b *testing.B, engine string) {
		calls := c.calls(b, engine, data)
		values := firstValues(data)
		requireValues(b, calls, data.keys, values)
		repeat(b, func(n int) error { return op(calls, data, values, n) })
		requireValues(b, calls, data.keys, values)
	})
}

func BenchmarkClusterGet(b *testing.B) {
	benchmarkCluster(b, []string{"kv", "memory", "nats-server"}, func(calls clusterCalls, data *dataset, _ [][]byte, n int) error {
		_, err := calls.get(data.key(n%clusterKeys, 0))
		return err
	})
}

func BenchmarkClusterPut(b *testing.B) {
	benchmarkCluster(b, []string{"kv", "nats-server"}, func(calls clusterCalls, data *dataset, values [][]byte, n int) error {
		i := n % clusterKeys
		values[i] = data.value(i, uint32(n+1))
		return calls.put(data.keys[i], values[i])
	})
}

func BenchmarkClusterTransact(b *testing.B) {
	b.Run("servers=3", func(b *testing.B) {
		benchmarkCluster(b, []string{"kv", "nats-server"}, func(calls clusterCalls, data *dataset, values [][]byte, n int) error {
			return swapPair(calls, data, values, n%(clusterKeys/2))
		})
	})
	b.Run("servers=1", func(b *testing.B) {
		for _, latency := range []time.Duration{0, 2 * time.Millisecond} {
			b.Run(fmt.Sprintf("latency=%dms", latency.Milliseconds()), func(b *testing.B) { swapOnSingleServer(b, latency) })
		}
	})
}

// swapPair exchanges the values of two adjacent keys, in the bucket and in the expected values.
func swapPair(calls clusterCalls, data *dataset, values [][]byte, pair int) error {
	i := 2 * pair
	values[i], values[i+1] = values[i+1], values[i]
	return calls.swap(data.keys[i], data.keys[i+1])
}

// swapOnSingleServer measures goroutines that each swap a pair of their own. Many of them gain by
// sharing a batch, and a few could lose by waiting for each other.
func swapOnSingleServer(b *testing.B, latency time.Duration) {
	c, data := startSingleServer(b, latency), newDataset(clusterKeys)
	each(b, []string{"kv", "nats-batch", "nats-server"}, func(b *testing.B, engine string) {
		calls, values := c.calls(b, engine, data), firstValues(data)
		for _, goroutines := range []int{1, 2, 16} {
			b.Run(fmt.Sprint("goroutines=", goroutines), func(b *testing.B) {
				measure(b, usualSpan, goroutines, divided(goroutines, func(pair int) error {
					return swapPair(calls, data, values, pair)
				}))
			})
		}
		requireValues(b, calls, data.keys, values)
	})
}

// divided is the job that divides its operations among goroutines. op gets the index of its goroutine.
func divided(goroutines int, op func(goroutine int) error) job {
	return func(ops int) func() error {
		return func() error {
			errs := make([]error, goroutines)
			var running sync.WaitGroup
			for g := range goroutines {
				running.Go(func() {
					for i := 0; i < ops/goroutines && errs[g] == nil; i++ {
						errs[g] = op(g)
					}
				})
			}
			running.Wait()
			return errors.Join(errs...)
		}
	}
}

func BenchmarkClusterOpen(b *testing.B) {
	c, data := startCluster(b), newDataset(size(100_000))
	c.create(b, bucketName, data)
	count := map[string]func(*testing.B) int{"kv": c.countCopied, "nats-server": c.countWatched}
	each(b, []string{"kv", "nats-server"}, func(b *testing.B, engine string) {
		for b.Loop() {
			require.Equal(b, len(data.keys), count[engine](b))
		}
	})
}

// countCopied opens the bucket in a new database, and returns the number of its entries.
func (c *cluster) countCopied(b *testing.B) int {
	db := c.open(b)
	bucket, err := db.Bucket(b.Context(), bucketName)
	require.NoError(b, err)
	status, err := bucket.Status(b.Context())
	require.NoError(b, err)
	require.NoError(b, db.Close())
	return int(status.Values)
}

// countWatched receives the initial entries of a plain watcher, and returns their number.
func (c *cluster) countWatched(b *testing.B) (n int) {
	bucket, err := c.js.KeyValue(b.Context(), bucketName)
	require.NoError(b, err)
	w, err := bucket.WatchAll(b.Context())
	require.NoError(b, err)
	for e := range w.Updates() {
		if e == nil {
			break
		}
		n++
	}
	require.NoError(b, w.Stop())
	return n
}
