package cluster

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/ats"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/kvtest"
)

// The specification and the model run in two places. A server in a synctest bubble has an exact
// clock, so it runs everything. Three server processes run what does not depend on time.

// newEngine returns a place whose operation reopen makes new copies, or continues those of a cache.
func newEngine(t testing.TB, js jetstream.JetStream, cached bool) *kvtest.Engine {
	cache := cacheIf(t, cached)
	e, err := kvtest.OpenEngine(func() (*kv.DB, error) { return open(t, js, cache), nil })
	require.NoError(t, err)
	return e
}

// inBubble returns a place on a new server in this process. It is called in a synctest bubble.
func inBubble(t testing.TB, cached bool) *kvtest.Engine {
	return newEngine(t, connectInBubble(t, startInBubble(t)), cached)
}

func startInBubble(t testing.TB) *server.Server {
	time.Sleep(time.Until(time.Unix(0, ats.AccessTime()))) // a bubble begins in the year 2000
	s, err := server.NewServer(&server.Options{JetStream: true, StoreDir: t.TempDir(), DontListen: true, NoLog: true, NoSigs: true})
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
		time.Sleep(time.Second) // for the goroutines of connections that are sleeping
	})
	require.True(t, s.ReadyForConnections(patience), "the server does not start")
	return s
}

func connectInBubble(t testing.TB, s nats.InProcessConnProvider) jetstream.JetStream {
	nc, err := nats.Connect("", nats.InProcessServer(s))
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	return memoryStreams{js}
}

// connectWithLatency is connectInBubble with a latency in each direction. That begins after the
// handshake, during which the client holds a mutex and would stop the clock.
func connectWithLatency(t testing.TB, s nats.InProcessConnProvider, latency time.Duration) jetstream.JetStream {
	relayed := &relayedServer{server: s}
	js := connectInBubble(t, relayed)
	relayed.Delay(latency)
	return js
}

type relayedServer struct {
	proxy.Relay
	server nats.InProcessConnProvider
}

func (s *relayedServer) InProcessConn() (net.Conn, error) {
	conn, err := s.server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return s.Pipe(conn), nil
}

// memoryStreams creates streams in memory, because files expire by the clock outside the bubble.
type memoryStreams struct{ jetstream.JetStream }

func (js memoryStreams) CreateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	cfg.Storage = jetstream.MemoryStorage
	return js.JetStream.CreateStream(ctx, cfg)
}

// emptyPlace deletes all buckets, and returns a place.
func (c *network) emptyPlace(t testing.TB, cached bool) *kvtest.Engine {
	var names []string
	eventually(t, func(ctx context.Context) error {
		names = nil
		streams := c.js.StreamNames(ctx)
		for name := range streams.Name() {
			names = append(names, strings.TrimPrefix(name, "KV_"))
		}
		return streams.Err()
	})
	for _, name := range names {
		deleteBucket(t, c.js, name)
	}
	return newEngine(t, c.js, cached)
}

// dependsOnTime reports whether the result of an operation, or of later ones, depends on the clock.
func dependsOnTime(op kvtest.Op) bool {
	if slices.ContainsFunc(op.Batch, dependsOnTime) {
		return true
	}
	return op.For > 0 || op.TTL > 0 || op.MarkerTTL > 0 || op.Details
}
