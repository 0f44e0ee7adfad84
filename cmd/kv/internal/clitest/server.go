package clitest

import (
	"net"
	"os"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/proxy"
)

// StartNATS starts a real server with JetStream on a free port. The configuration adds to that.
func StartNATS(t testing.TB, config string) *natsserver.Server {
	t.Helper()
	return StartNATSIn(t, t.TempDir(), config)
}

// StartNATSIn is StartNATS with the directory for the streams.
func StartNATSIn(t testing.TB, dir, config string) *natsserver.Server {
	t.Helper()
	options, err := natsserver.ProcessConfigFile(TempFile(t, "nats.conf", config))
	require.NoError(t, err)
	options.Host = "127.0.0.1"
	options.Port = natsserver.RANDOM_PORT
	options.JetStream = true
	options.StoreDir = dir
	options.NoSigs = true
	options.AuthTimeout = time.Minute.Seconds()
	options.TLSTimeout = time.Minute.Seconds()
	s, err := natsserver.NewServer(options)
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() {
		StopNATS(s)
		// Shutdown does not wait for every goroutine that writes to the directory.
		require.Eventually(t, func() bool { return os.RemoveAll(dir) == nil }, time.Minute, time.Millisecond)
	})
	require.True(t, s.ReadyForConnections(time.Minute))
	return s
}

// StopNATS stops a server, and waits for it.
func StopNATS(s *natsserver.Server) {
	s.Shutdown()
	s.WaitForShutdown()
}

// LinkTo returns a link that leads to a server.
func LinkTo(t *testing.T, s *natsserver.Server) *proxy.Switch {
	t.Helper()
	link := proxy.NewSwitch(t)
	link.Forward(s.Addr().String())
	return link
}

// NotAServer returns the address of a listener that closes every connection.
func NotAServer(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return l.Addr().String()
}

// StoppedStore returns a copy of the store_dir of a server that has run some commands and stopped.
func StoppedStore(t *testing.T, config string, lines ...string) string {
	t.Helper()
	dir := t.TempDir()
	server := StartNATSIn(t, dir, config)
	for _, line := range lines {
		MustRunOn(t, server.ClientURL(), line+" --timeout 1m")
	}
	StopNATS(server)
	return CopyOfStore(t, dir)
}

// CopyOfStore copies the files of a server to a temporary directory.
func CopyOfStore(t *testing.T, dir string) string {
	copied := t.TempDir()
	require.Eventually(t, func() bool { // the server can still be removing temporary files
		return os.RemoveAll(copied) == nil && os.CopyFS(copied, os.DirFS(dir)) == nil
	}, Patience, time.Millisecond)
	return copied
}
