package cluster

import (
	"context"
	"errors"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server/ats"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

var (
	program = flag.String("server", "", "the `path` of a nats-server to test, in place of the version in go.mod")
	seed    = flag.Uint64("seed", 0, "the seed of the first random run")
	long    = flag.Bool("long", false, "also run the slow tests")
)

// patience limits every wait. It is far beyond what a loaded machine needs.
const patience = 3 * time.Minute

func TestMain(m *testing.M) {
	loopback.Main()
	clientMain()
	_ = flag.Set("test.parallel", "4") // the tests mostly wait for elections and timeouts
	ats.Register()                     // the clock that servers share must not start in a bubble
	flag.Parse()
	if testing.Short() {
		*runs /= 10
	}
	os.Exit(m.Run())
}

// A network is the servers of a test.
type network struct {
	*loopback.Cluster
	js jetstream.JetStream // of a plain client
}

// startNetwork starts one server or a cluster. It skips the test with -short.
func startNetwork(t testing.TB, size int, config ...string) *network {
	t.Helper()
	testsize.SkipIfShort(t, "starts server processes")
	return startServers(t, size, config...)
}

func startServers(t testing.TB, size int, config ...string) *network {
	t.Helper()
	servers, err := loopback.Start(patient(t), size, t.TempDir(), *program, config...)
	require.NoError(t, err)
	t.Cleanup(func() {
		servers.Close()
		if t.Failed() {
			logWarnings(t, servers)
		}
	})
	return &network{servers, connect(t, servers.URL(0))}
}

// logWarnings logs the last warnings and errors of each server.
func logWarnings(t testing.TB, servers *loopback.Cluster) {
	const maxLines = 10
	for _, n := range servers.Nodes {
		lines := slices.DeleteFunc(strings.Split(n.Log(), "\n"), func(line string) bool {
			return line == "" || strings.Contains(line, "[INF]") || strings.Contains(line, "connect to route")
		})
		t.Logf("server %s:\n%s", n.Name, strings.Join(lines[max(0, len(lines)-maxLines):], "\n"))
	}
}

// patient returns a context that expires only if something hangs.
func patient(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// eventually repeats a request until it succeeds.
func eventually(t testing.TB, request func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience) // it also works in a cleanup
	defer cancel()
	require.NoError(t, loopback.Retry(ctx, request))
}

// await waits for a condition.
func await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	eventually(t, func(context.Context) error {
		if !holds() {
			return errors.New("still waiting until " + what)
		}
		return nil
	})
}

func errorOf[T any](_ T, err error) error { return err }

// connect returns a client that prefers the first server of url, and never gives up.
func connect(t testing.TB, url string, opts ...nats.Option) jetstream.JetStream {
	t.Helper()
	opts = append(opts, nats.DontRandomize(), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	var nc *nats.Conn
	eventually(t, func(context.Context) (err error) {
		nc, err = nats.Connect(url, opts...)
		return err
	})
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	return js
}

// connectOverLink returns a client that can reach only one server, over a link of its own.
func connectOverLink(t testing.TB, n *loopback.Node) (jetstream.JetStream, *proxy.Link) {
	t.Helper()
	link, err := n.NewLink()
	require.NoError(t, err)
	t.Cleanup(link.Close)
	return connect(t, link.URL()), link
}

// plainBucket returns a bucket as a plain client sees it.
func plainBucket(t testing.TB, js jetstream.JetStream, name string) (b jetstream.KeyValue) {
	t.Helper()
	eventually(t, func(ctx context.Context) (err error) {
		b, err = js.KeyValue(ctx, name)
		return err
	})
	return b
}

// info waits until the stream of a bucket has a leader, and returns its state.
func (c *network) info(t testing.TB, bucket string) (info *jetstream.StreamInfo) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		stream, err := c.js.Stream(ctx, "KV_"+bucket)
		if err != nil {
			return err
		}
		info = stream.CachedInfo()
		if len(c.Nodes) > 1 && (info.Cluster == nil || info.Cluster.Leader == "") {
			return errors.New("the stream has no leader")
		}
		return nil
	})
	return info
}

// leader returns the index of the server that leads the stream of a bucket.
func (c *network) leader(t testing.TB, bucket string) int {
	t.Helper()
	if len(c.Nodes) == 1 {
		return 0
	}
	name := c.info(t, bucket).Cluster.Leader
	return slices.IndexFunc(c.Nodes, func(n *loopback.Node) bool { return n.Name == name })
}

// stepDown asks the leader of a bucket to resign. Without a leader, it does nothing.
func (c *network) stepDown(bucket string) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_, _ = c.js.Conn().RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN.KV_"+bucket, nil)
}

// restart kills all servers, and starts them again.
func (c *network) restart(t testing.TB) {
	t.Helper()
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		require.NoError(t, n.Start(patient(t)))
	}
}

func deleteBucket(t testing.TB, js jetstream.JetStream, bucket string) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		if err := js.DeleteKeyValue(ctx, bucket); !errors.Is(err, jetstream.ErrBucketNotFound) {
			return err
		}
		return nil
	})
}

// hold holds both directions of some links, and returns them.
func hold(links []*proxy.Link) []*proxy.Link {
	for _, link := range links {
		link.Hold(proxy.Requests, proxy.Responses)
	}
	return links
}

func (c *network) routesBetween(a, b *loopback.Node) []*proxy.Link {
	return slices.DeleteFunc(c.Routes(a), func(l *proxy.Link) bool { return !slices.Contains(c.Routes(b), l) })
}
