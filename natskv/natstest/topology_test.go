package natstest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// This file builds the networks that followers are tested in.

// roundTrip is the latency of a distant link.
const roundTrip = 100 * time.Millisecond

// relayLate copies bytes, each after a delay, until one side is closed. Edit may change them.
func relayLate(from, to net.Conn, delay *atomic.Int64, edit func([]byte) []byte) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1<<14)
	go func() {
		defer close(chunks)
		for buffer := make([]byte, 64<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(time.Duration(delay.Load()))}
		}
	}()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		if edit != nil {
			c.data = edit(c.data)
		}
		_, _ = to.Write(c.data) // the reader ends when the other direction closes from
	}
	_ = to.Close()
}

// A distantLink connects a client to a server in this process, with latency.
type distantLink struct {
	server     nats.InProcessConnProvider
	oneWay     atomic.Int64
	toServer   func([]byte) []byte // optional
	fromServer func([]byte) []byte
}

func (l *distantLink) InProcessConn() (net.Conn, error) {
	far, err := l.server.InProcessConn()
	if err != nil {
		return nil, err
	}
	client, near := net.Pipe()
	go relayLate(near, far, &l.oneWay, l.toServer)
	go relayLate(far, near, &l.oneWay, l.fromServer)
	return client, nil
}

// connect connects without latency, because the client holds a mutex meanwhile, which would stop the
// clock of a bubble.
func (l *distantLink) connect(t testing.TB, opts ...nats.Option) *nats.Conn {
	t.Helper()
	ignore := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	nc, err := nats.Connect("", append(opts, nats.InProcessServer(l), nats.Timeout(time.Minute), ignore)...)
	require.NoError(t, err)
	l.oneWay.Store(int64(roundTrip / 2))
	t.Cleanup(func() {
		nc.Close()
		time.Sleep(2 * roundTrip) // the relays end
	})
	return nc
}

// distantClient returns a client that is roundTrip away from a server.
func distantClient(t testing.TB, s nats.InProcessConnProvider, opts ...nats.Option) jetstream.JetStream {
	t.Helper()
	return jetStream(t, (&distantLink{server: s}).connect(t, opts...))
}

// distantPort returns the address of a proxy that delays TCP connections to the address in target.
func distantPort(t testing.TB, target *atomic.Value, oneWay *atomic.Int64) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			address, _ := target.Load().(string)
			if address == "" {
				_ = near.Close()
				continue
			}
			far, err := net.Dial("tcp", address)
			if err != nil {
				_ = near.Close()
				continue
			}
			go relayLate(near, far, oneWay, nil)
			go relayLate(far, near, oneWay, nil)
		}
	}()
	return l.Addr().String()
}

// stablePort returns a port that leads to the port which was last passed to forward, or nowhere after
// 0. The port of a stopped server would not do, because another test can get it.
func stablePort(t testing.TB) (port int, forward func(port int)) {
	var target atomic.Value
	address := netip.MustParseAddrPort(distantPort(t, &target, new(atomic.Int64)))
	return int(address.Port()), func(port int) {
		if port == 0 {
			target.Store("")
		} else {
			target.Store(fmt.Sprint("127.0.0.1:", port))
		}
	}
}

// startWith starts a server on the loopback interface, or without a port if o has none.
func startWith(t testing.TB, o *server.Options) *server.Server {
	t.Helper()
	o.Host = "127.0.0.1"
	o.DontListen = o.Port == 0
	o.StoreDir = t.TempDir()
	removeAfterTest(t, o.StoreDir)
	o.NoLog = true
	o.NoSigs = true
	s, err := server.NewServer(o)
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	require.True(t, s.ReadyForConnections(time.Minute))
	return s
}

// A leafNetwork is a hub with JetStream, and a leaf node that is roundTrip away.
type leafNetwork struct {
	hub, edge jetstream.JetStream
	leaf      *server.Server
}

func startLeafNetwork(t testing.TB, maxPayload int32) leafNetwork {
	options := &server.Options{
		ServerName: "hub", Port: server.RANDOM_PORT, JetStream: true, JetStreamDomain: "hub", MaxPayload: maxPayload,
		LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoAdvertise: true},
	}
	hub := startWith(t, options)
	varz, err := hub.Varz(nil)
	require.NoError(t, err)
	var target atomic.Value
	target.Store(fmt.Sprint("127.0.0.1:", max(varz.LeafNode.Port, options.LeafNode.Port)))
	var oneWay atomic.Int64
	oneWay.Store(int64(roundTrip / 2))
	remote := &server.RemoteLeafOpts{
		URLs: []*url.URL{{Scheme: "nats", Host: distantPort(t, &target, &oneWay)}}, FirstInfoTimeout: time.Minute,
	}
	leaf := startWith(t, &server.Options{
		ServerName: "leaf", Port: server.RANDOM_PORT, MaxPayload: maxPayload,
		LeafNode: server.LeafNodeOpts{Remotes: []*server.RemoteLeafOpts{remote}},
	})
	edge, err := jetstream.NewWithDomain(connectTo(t, leaf).Conn(), "hub", jetstream.WithDefaultTimeout(time.Minute))
	require.NoError(t, err)
	eventually(t, "the leaf node reaches its hub", func() bool {
		return briefly(t, func(ctx context.Context) error { _, err := edge.AccountInfo(ctx); return err }) == nil
	})
	return leafNetwork{hub: connectTo(t, hub), edge: edge, leaf: leaf}
}

// linkID identifies the current connection to the hub.
func (n leafNetwork) linkID(t testing.TB) uint64 {
	leafz, err := n.leaf.Leafz(nil)
	require.NoError(t, err)
	require.Len(t, leafz.Leafs, 1, "the leaf node has lost its link")
	return leafz.Leafs[0].ID
}

// briefly makes a request that a cluster or a leaf node may drop.
func briefly(t testing.TB, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	return request(ctx)
}

// laggard is the member of a laggingCluster whose routes can be delayed.
const laggard = "n2"

// A laggingCluster has three servers. Its client is connected to the first.
type laggingCluster struct {
	js  jetstream.JetStream
	lag atomic.Int64 // of the routes to and from the laggard
}

func startLaggingCluster(t testing.TB) *laggingCluster {
	c := new(laggingCluster)
	var addresses [3]atomic.Value
	var direct, delayed [3]string
	for i := range addresses {
		direct[i] = distantPort(t, &addresses[i], new(atomic.Int64))
		delayed[i] = distantPort(t, &addresses[i], &c.lag)
	}
	// Each server advertises its delayed address, so that gossip cannot create a shortcut.
	for i, routes := range [][]string{{direct[1]}, {direct[0]}, {delayed[0], delayed[1]}} {
		o := &server.Options{
			ServerName: fmt.Sprint("n", i), Port: server.RANDOM_PORT, JetStream: true,
			Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: server.RANDOM_PORT, Advertise: delayed[i]},
		}
		for _, route := range routes {
			o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: route})
		}
		s := startWith(t, o)
		addresses[i].Store(s.ClusterAddr().String())
		if i == 0 {
			c.js = connectTo(t, s)
		}
	}
	return c
}

// createBucket creates a bucket on all three servers, with another leader than the laggard.
func (c *laggingCluster) createBucket(t testing.TB, cfg jetstream.KeyValueConfig) {
	cfg.Replicas = 3
	eventually(t, "the bucket has a leader that does not lag", func() bool {
		return briefly(t, func(ctx context.Context) error {
			if _, err := c.js.CreateKeyValue(ctx, cfg); err != nil {
				return err
			}
			stream, err := c.js.Stream(ctx, "KV_"+cfg.Bucket)
			if err != nil {
				return err
			}
			if leader := stream.CachedInfo().Cluster.Leader; leader != laggard && leader != "" {
				return nil
			}
			_, _ = c.js.Conn().RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN.KV_"+cfg.Bucket, nil)
			return io.ErrNoProgress
		}) == nil
	})
}

// hasConsumerOnLaggard reports whether the laggard delivers messages of the bucket b.
func (c *laggingCluster) hasConsumerOnLaggard(t testing.TB) (found bool) {
	_ = briefly(t, func(ctx context.Context) error {
		stream, err := c.js.Stream(ctx, "KV_b")
		if err != nil {
			return err
		}
		for info := range stream.ListConsumers(ctx).Info() {
			found = found || info.Cluster != nil && info.Cluster.Leader == laggard && info.PushBound && !info.Config.HeadersOnly
		}
		return nil
	})
	return found
}

// background runs goroutines until the end of a test, or until stop.
func background(t testing.TB) (run func(func(context.Context)), stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return func(f func(context.Context)) { running.Go(func() { f(ctx) }) }, stop
}
