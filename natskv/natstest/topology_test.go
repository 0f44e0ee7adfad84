package natstest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

// This file builds the networks that followers are tested in.

// roundTrip is the latency of a distant link.
const roundTrip = 100 * time.Millisecond

// A distantLink connects a client to a server in this process, with latency.
type distantLink struct {
	proxy.Relay
	server nats.InProcessConnProvider
}

func (l *distantLink) InProcessConn() (net.Conn, error) {
	far, err := l.server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return l.Pipe(far), nil
}

// connect connects without latency, because the client holds a mutex meanwhile, which would stop the
// clock of a bubble.
func (l *distantLink) connect(t testing.TB, opts ...nats.Option) *nats.Conn {
	t.Helper()
	ignore := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	nc, err := nats.Connect("", append(opts, nats.InProcessServer(l), nats.Timeout(time.Minute), ignore)...)
	require.NoError(t, err)
	l.Delay(roundTrip / 2)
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

// localAddress returns the address of a port on the loopback interface.
func localAddress(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// startWith starts a server on the loopback interface, or without a port if o has none.
func startWith(t testing.TB, o *server.Options) *server.Server {
	t.Helper()
	catchUpWithServers()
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
	link := proxy.NewSwitch(t)
	link.Forward(localAddress(max(varz.LeafNode.Port, options.LeafNode.Port)))
	link.Delay(roundTrip / 2)
	remote := &server.RemoteLeafOpts{
		URLs: []*url.URL{{Scheme: "nats", Host: link.Address()}}, FirstInfoTimeout: time.Minute,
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

// startThreeServers starts a cluster of child processes, which ends with the test.
func startThreeServers(t testing.TB) *loopback.Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c, err := loopback.Start(ctx, 3, t.TempDir(), "")
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// A laggingCluster has three servers. Its client is connected to the first.
type laggingCluster struct {
	*loopback.Cluster
	js      jetstream.JetStream
	laggard *loopback.Node // the member whose routes a test delays
}

func startLaggingCluster(t testing.TB) *laggingCluster {
	c := startThreeServers(t)
	return &laggingCluster{Cluster: c, js: jetStream(t, connectAddress(t, c.URL(0))), laggard: c.Nodes[2]}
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
			if leader := stream.CachedInfo().Cluster.Leader; leader != c.laggard.Name && leader != "" {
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
			found = found || info.Cluster != nil && info.Cluster.Leader == c.laggard.Name && info.PushBound && !info.Config.HeadersOnly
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
