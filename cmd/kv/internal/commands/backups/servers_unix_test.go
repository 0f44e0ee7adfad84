//go:build unix

package backups_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/proxy"
)

func init() { clitest.Helpers["cluster-node"] = nodeMain }

// nodeMain is a server with a name, a store, the address that it advertises, its routes and its tags. It
// prints the addresses for clients and routes, and exits when its standard input is closed.
func nodeMain() {
	const host = "127.0.0.1"
	s, err := natsserver.NewServer(&natsserver.Options{
		ServerName: os.Args[1], StoreDir: os.Args[2], Host: host, Port: natsserver.RANDOM_PORT, JetStream: true, NoLog: true, NoSigs: true,
		Cluster: natsserver.ClusterOpts{Name: "c", Host: host, Port: natsserver.RANDOM_PORT, Advertise: os.Args[3], NoAdvertise: true},
		Routes:  natsserver.RoutesFromStr(os.Args[4]),
		Tags:    os.Args[5:],
	})
	clitest.Check(err)
	s.Start()
	if !s.ReadyForConnections(clitest.ClusterPatience) {
		os.Exit(1)
	}
	fmt.Println(s.Addr(), s.ClusterAddr())
	_, _ = io.Copy(io.Discard, os.Stdin) // an error also means that the test is gone
	os.Exit(0)
}

// A node is a server process. Its addresses stay valid when it restarts.
type node struct {
	name, store     string
	clients, routes *proxy.Switch
	peers, tags     []string
	process         *exec.Cmd // nil unless it runs
}

// startNodes starts a cluster of three processes, and returns them with the address of the cluster.
func startNodes(t testing.TB) (nodes []*node, url string) {
	var urls []string
	for i := range 3 {
		n := &node{name: fmt.Sprint("n", i), store: t.TempDir(), clients: proxy.NewSwitch(t), routes: proxy.NewSwitch(t)}
		t.Cleanup(n.kill)
		nodes = append(nodes, n)
		urls = append(urls, n.clients.URL())
	}
	for i, n := range nodes {
		n.tags = []string{"beside-" + n.name, "beside-" + nodes[(i+1)%len(nodes)].name} // two servers have each
		for _, peer := range nodes {
			if peer != n {
				n.peers = append(n.peers, peer.routes.URL())
			}
		}
		n.start(t)
	}
	return nodes, strings.Join(urls, ",")
}

func (n *node) start(t testing.TB) {
	process := exec.Command("cluster-node", n.name, n.store, n.routes.Address(), strings.Join(n.peers, ","))
	process.Args = append(process.Args, n.tags...)
	process.Stderr = os.Stderr
	_, err := process.StdinPipe()
	require.NoError(t, err)
	out, err := process.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, process.Start())
	n.process = process
	var clients, routes string
	_, err = fmt.Fscan(out, &clients, &routes)
	require.NoError(t, err)
	n.clients.Forward(clients)
	n.routes.Forward(routes)
}

func (n *node) kill() {
	if n.process == nil {
		return
	}
	n.clients.Forward("") // another test can get its ports
	n.routes.Forward("")
	_ = n.process.Process.Kill() // it may have exited
	_ = n.process.Wait()         // reports the signal
	n.process = nil
}

func (n *node) signal(t testing.TB, s syscall.Signal) {
	require.NoError(t, n.process.Process.Signal(s))
}

// persist repeats a request that a cluster can drop until it succeeds.
func persist(t testing.TB, request func(context.Context) error) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		require.NoError(c, request(ctx))
	}, clitest.ClusterPatience, 100*time.Millisecond)
}
