//go:build unix

package natstest

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
)

// pausedVariable holds the address of a server, and makes the test program the client that is paused.
const pausedVariable = "REVKV_PAUSED_CLIENT"

func TestPausedClientKeepsItsConnection(t *testing.T) {
	if url := os.Getenv(pausedVariable); url != "" {
		runPausedClient(t, url)
		return
	}
	testsize.SkipIfShort(t, "pauses a process")
	t.Parallel()
	s := startListening(t, &server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
	})
	defer s.WaitForShutdown()
	defer s.Shutdown()
	client := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	client.Env = append(os.Environ(), pausedVariable+"="+s.ClientURL())
	input, err := client.StdinPipe()
	require.NoError(t, err)
	output, err := client.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, client.Start())
	lines := bufio.NewReader(output)
	ready, _ := lines.ReadString('\n')
	require.Equal(t, "ready\n", ready)

	require.NoError(t, client.Process.Signal(syscall.SIGSTOP))
	time.Sleep(17 * time.Second)
	require.NoError(t, client.Process.Signal(syscall.SIGCONT))
	time.Sleep(2 * time.Second)
	require.NoError(t, input.Close())
	said, _ := io.ReadAll(lines)
	require.NoError(t, client.Wait(), "%s", said)
}

func runPausedClient(t *testing.T, url string) {
	nc, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer nc.Close()
	db, err := natskv.OpenCluster(t.Context(), jetStream(t, nc))
	require.NoError(t, err)
	defer db.Close()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	fmt.Println("ready")
	require.NoError(t, errOf(io.ReadAll(os.Stdin)))
	require.NoError(t, errOf(b.Put(t.Context(), "k", nil)))
	require.Zero(t, nc.Stats().Reconnects)
}
