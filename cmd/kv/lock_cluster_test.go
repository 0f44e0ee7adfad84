//go:build unix

package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/proxy"
	"github.com/revkv/kv/internal/testsize"
	"github.com/revkv/kv/natskv/lease"
)

var leaderStops = flag.Int("lock.stops", 2, "how often TestLockOnACluster stops the leader")

// clusterPatience limits each step of a cluster on a busy machine.
const clusterPatience = 5 * time.Minute

// A clusterNode is one of three servers.
type clusterNode struct {
	name, dir       string
	clients, routes *proxy.Switch
	server          *natsserver.Server
}

func startCluster(t *testing.T) []*clusterNode {
	var nodes []*clusterNode
	for i := range 3 {
		nodes = append(nodes, &clusterNode{name: fmt.Sprint("n", i), dir: t.TempDir(), clients: proxy.NewSwitch(t), routes: proxy.NewSwitch(t)})
	}
	for _, n := range nodes {
		n.start(t, nodes)
		t.Cleanup(func() {
			stopNATS(n.server)
			// Shutdown does not wait for every goroutine that writes to the directory.
			require.Eventually(t, func() bool { return os.RemoveAll(n.dir) == nil }, time.Minute, time.Millisecond)
		})
	}
	return nodes
}

func (n *clusterNode) start(t *testing.T, nodes []*clusterNode) {
	options := &natsserver.Options{
		ServerName: n.name, Host: "127.0.0.1", Port: natsserver.RANDOM_PORT, JetStream: true, StoreDir: n.dir, NoLog: true, NoSigs: true,
		Cluster: natsserver.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: natsserver.RANDOM_PORT, Advertise: n.routes.Address(), NoAdvertise: true},
	}
	for _, other := range nodes {
		if other != n {
			options.Routes = append(options.Routes, &url.URL{Scheme: "nats", Host: other.routes.Address()})
		}
	}
	var err error
	n.server, err = natsserver.NewServer(options)
	require.NoError(t, err)
	n.server.Start()
	require.True(t, n.server.ReadyForConnections(clusterPatience))
	n.clients.Forward(n.server.Addr().String())
	n.routes.Forward(n.server.ClusterAddr().String())
}

// stop stops a server. An abrupt stop first loses its connections, so it cannot hand over its role.
func (n *clusterNode) stop(nodes []*clusterNode, abruptly bool) {
	if abruptly {
		for _, other := range nodes { // either end can have opened a route
			other.routes.Mute()
		}
		n.clients.Cut()
	}
	stopNATS(n.server)
	n.clients.Cut()
	n.routes.Cut()
	for _, other := range nodes {
		if abruptly && other != n {
			other.routes.Sever()
		}
	}
}

// persist repeats a request that a cluster can drop until it succeeds.
func persist(t *testing.T, request func(context.Context) error) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		require.NoError(c, request(ctx))
	}, clusterPatience, 100*time.Millisecond)
}

// awaitLeader returns the leader of the bucket B once both other servers are current.
func awaitLeader(t *testing.T, js jetstream.JetStream, nodes []*clusterNode) (leader *clusterNode) {
	persist(t, func(ctx context.Context) error {
		stream, err := js.Stream(ctx, "KV_B")
		if err != nil {
			return err
		}
		cluster := stream.CachedInfo().Cluster
		i := slices.IndexFunc(nodes, func(n *clusterNode) bool { return cluster != nil && n.name == cluster.Leader })
		if i < 0 || len(cluster.Replicas) != 2 || !cluster.Replicas[0].Current || !cluster.Replicas[1].Current {
			return io.ErrNoProgress
		}
		leader = nodes[i]
		return nil
	})
	return leader
}

// Ten scripts and two services share a lock. Each logs when it enters and leaves, with its token.
func TestLockOnACluster(t *testing.T) {
	testsize.SkipIfShort(t, "elections take seconds")
	const ttl = 2 * time.Minute // an election on a busy machine must not cost a lease
	l := newLockTest(t)
	nodes := startCluster(t)
	servers := nodes[0].clients.Address() + "," + nodes[1].clients.Address() + "," + nodes[2].clients.Address()
	connect := func() jetstream.JetStream {
		nc, err := nats.Connect(servers, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.Timeout(time.Minute))
		require.NoError(t, err)
		t.Cleanup(nc.Close)
		js, err := jetstream.New(nc)
		require.NoError(t, err)
		return js
	}
	admin := connect()
	persist(t, func(ctx context.Context) error {
		_, err := admin.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Replicas: 3, LimitMarkerTTL: time.Second})
		return err
	})
	awaitLeader(t, admin, nodes)

	log, err := os.OpenFile(filepath.Join(l.work, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o666)
	require.NoError(t, err)
	defer log.Close()
	var finished atomic.Bool
	var workers sync.WaitGroup
	finish := func() {
		finished.Store(true)
		workers.Wait()
	}
	defer finish()
	repeat := func(run func() error) {
		workers.Go(func() {
			for assert.NoError(t, run()) && !finished.Load() {
			}
		})
	}
	for i := range 10 {
		script := fmt.Sprintf(`echo enter script%d $%s >> log; sleep 0.1; echo leave script%[1]d $%[2]s >> log`, i, envFencingToken)
		repeat(func() error {
			out, err := l.command("kv", "--server", servers, "lock", "B", "job", "--ttl", ttl.String(), "--acquire-timeout", "10m",
				"--", "sh", "-c", script).CombinedOutput()
			if err != nil {
				return fmt.Errorf("script%d: %w: %s", i, err, out)
			}
			return nil
		})
	}
	for i := range 2 {
		js := connect()
		var b jetstream.KeyValue
		persist(t, func(ctx context.Context) (err error) {
			b, err = js.KeyValue(ctx, "B")
			return err
		})
		repeat(func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			defer time.Sleep(200 * time.Millisecond) // about the start of a script
			return lease.Lead(ctx, b, "job", lease.Options{TTL: ttl}, func(ctx context.Context, token uint64) error {
				fmt.Fprintf(log, "enter service%d %d\n", i, token)
				time.Sleep(100 * time.Millisecond)
				fmt.Fprintf(log, "leave service%d %d\n", i, token)
				return ctx.Err()
			})
		})
	}

	awaitTerms := func() {
		const lines = 6
		want := strings.Count(l.file("log"), "\n") + lines
		progress := func() bool { return strings.Count(l.file("log"), "\n") >= want }
		require.Eventually(t, progress, clusterPatience, 20*time.Millisecond, "the lock changes hands")
	}
	awaitTerms()
	for stop := range *leaderStops {
		leader := awaitLeader(t, admin, nodes)
		leader.stop(nodes, stop%2 == 0)
		awaitTerms()
		leader.start(t, nodes)
	}
	finish()

	terms := checkTerms(t, l.file("log"))
	t.Log("terms:", terms)
	require.Len(t, terms, 12, "all of them have run")
}

// checkTerms checks that terms do not overlap and that tokens rise, and counts the terms by holder.
func checkTerms(t *testing.T, log string) map[string]int {
	terms := map[string]int{}
	var newest uint64
	for pair := range slices.Chunk(strings.Split(strings.TrimSpace(log), "\n"), 2) {
		term, entered := strings.CutPrefix(pair[0], "enter ")
		require.True(t, entered, pair)
		require.Equal(t, []string{"enter " + term, "leave " + term}, pair)
		holder, number, _ := strings.Cut(term, " ")
		token, err := strconv.ParseUint(number, 10, 64)
		require.NoError(t, err)
		require.Greater(t, token, newest)
		newest = token
		terms[holder]++
	}
	return terms
}
