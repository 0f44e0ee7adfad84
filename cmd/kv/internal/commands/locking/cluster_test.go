//go:build unix

package locking

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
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

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv/lease"
)

var leaderStops = flag.Int("lock.stops", 2, "how often TestLockOnACluster stops the leader")

// Ten scripts and two services share a lock. Each logs when it enters and leaves, with its token.
func TestLockOnACluster(t *testing.T) {
	testsize.SkipIfShort(t, "elections take seconds")
	const ttl = 2 * time.Minute // an election on a busy machine must not cost a lease
	l := newLockTest(t)
	nodes := clitest.StartCluster(t)
	servers := nodes[0].Clients.Address() + "," + nodes[1].Clients.Address() + "," + nodes[2].Clients.Address()
	connect := func() jetstream.JetStream {
		nc, err := nats.Connect(servers, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.Timeout(time.Minute))
		require.NoError(t, err)
		t.Cleanup(nc.Close)
		js, err := jetstream.New(nc)
		require.NoError(t, err)
		return js
	}
	admin := connect()
	clitest.Persist(t, func(ctx context.Context) error {
		_, err := admin.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Replicas: 3, LimitMarkerTTL: time.Second})
		return err
	})
	clitest.AwaitLeader(t, admin, nodes)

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
		clitest.Persist(t, func(ctx context.Context) (err error) {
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
		require.Eventually(t, progress, clitest.ClusterPatience, 20*time.Millisecond, "the lock changes hands")
	}
	awaitTerms()
	for stop := range *leaderStops {
		leader := clitest.AwaitLeader(t, admin, nodes)
		leader.Stop(nodes, stop%2 == 0)
		awaitTerms()
		leader.Start(t, nodes)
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
