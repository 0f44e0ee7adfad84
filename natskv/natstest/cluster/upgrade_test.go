package cluster

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

var releasedTree = flag.String("released", "", "the `directory` with the source of a release, for TestRollingUpgrade")

// startPeer builds testdata/peer with the released code, and returns a function that gives it a command.
func startPeer(t *testing.T, url string) (ask func(string) string) {
	source, err := filepath.Abs("testdata/peer/main.go")
	require.NoError(t, err)
	program := filepath.Join(t.TempDir(), "peer")
	output, err := exec.Command("go", "build", "-C", *releasedTree, "-o", program, source).CombinedOutput()
	require.NoError(t, err, "%s", output)
	peer := exec.CommandContext(patient(t), program, url)
	peer.Stderr = os.Stderr
	commands, err := peer.StdinPipe()
	require.NoError(t, err)
	stdout, err := peer.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, peer.Start())
	t.Cleanup(func() { _ = peer.Wait() }) // the end of the test kills it
	responses := bufio.NewScanner(stdout)
	return func(command string) string {
		require.NoError(t, errorOf(fmt.Fprintln(commands, command)))
		require.True(t, responses.Scan(), "the peer has stopped at %q", command)
		return responses.Text()
	}
}

// A process of the last release and a database of the current code share a bucket.
func TestRollingUpgrade(t *testing.T) {
	if *releasedTree == "" {
		t.Skip("needs -released")
	}
	const (
		appends = 50
		settled = 13 * time.Second // a quiet copy has dropped what has expired
	)
	c, ctx := startNetwork(t, 3), t.Context()
	cfg := kv.Config{Bucket: "b", History: 5, DeleteMarkerTTL: 2 * time.Second, LimitMarkerTTL: time.Second}
	db := open(t, c.js)
	b := ensureBucket(t, db, cfg)
	peer := startPeer(t, c.URL(1))
	removed := []string{"deleted", "deleted-by-peer", "lent", "lent-by-peer", "erased", "erased-by-peer"}
	for _, key := range append([]string{"log"}, removed...) {
		require.NoError(t, errorOf(b.PutString(ctx, key, "-")))
	}

	var writer sync.WaitGroup
	for range appends {
		writer.Go(func() {
			assert.NoError(t, errorOf(b.Edit(ctx, "log", func(e kv.Entry) ([]byte, error) { return append(e.Value, 'n'), nil })))
		})
		peer("append log")
	}
	writer.Wait()
	assert.Equal(t, appends, strings.Count(peer("get log"), "p"))
	assert.Equal(t, appends, strings.Count(peer("get log"), "n"))
	assert.NoError(t, errorOf(b.RevisionOf(peer("position"))))

	peer("delete deleted-by-peer")
	peer("lend lent-by-peer")
	peer("erase erased-by-peer")
	last, err := b.PutString(ctx, "lent", "", kv.KeyTTL(1500*time.Millisecond))
	require.NoError(t, err)
	require.NoError(t, errorOf(b.Erase(ctx, "erased", last)))
	require.NoError(t, errorOf(b.Delete(ctx, "deleted")))
	require.NoError(t, db.Close()) // so that no database erases the marker
	time.Sleep(settled)
	for _, key := range removed {
		assert.Equal(t, "absent", peer("get "+key), key)
	}

	b = ensureBucket(t, open(t, c.js), cfg)
	await(t, "only the log is left", func() bool { return c.info(t, cfg.Bucket).State.NumSubjects == 1 })
	for _, key := range removed {
		assert.ErrorIs(t, errorOf(b.Get(ctx, key)), kv.ErrKeyNotFound, key)
		peer("create " + key)
		assert.ErrorIs(t, errorOf(b.Create(ctx, key, nil)), kv.ErrKeyExists, key)
	}
}
