package natstest

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/ats"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

// TestMain allows many parallel tests, because they wait most of the time. It starts the clock that all servers share, which
// must not start in a bubble.
func TestMain(m *testing.M) {
	loopback.Main()
	_ = flag.Set("test.parallel", "100")
	ats.Register()
	m.Run()
}

// connect returns a connection to a new server.
func connect(t testing.TB) jetstream.JetStream {
	t.Helper()
	return connectTo(t, start(t, t.TempDir()))
}

func connectTo(t testing.TB, s *server.Server) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect("", nats.InProcessServer(s), nats.Timeout(time.Minute), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return jetStream(t, nc)
}

// jetStream returns a client with patience, because the machine may be busy.
func jetStream(t testing.TB, nc *nats.Conn) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// start starts a server in this process, without a port. It ends with the test. In a bubble waiting takes no time, and a busy
// machine is never late.
func start(t testing.TB, dir string) *server.Server {
	t.Helper()
	catchUpWithServers()
	s, err := server.NewServer(&server.Options{JetStream: true, StoreDir: dir, DontListen: true, NoLog: true, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	removeAfterTest(t, dir)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the server does not start")
	}
	return s
}

// catchUpWithServers advances the clock of a bubble, which begins in the year 2000, to the clock
// that all servers share.
func catchUpWithServers() { time.Sleep(time.Until(time.Unix(0, ats.AccessTime()))) }

// removeAfterTest removes the directory of a server, and retries. Shutdown waits only 100 ms for the
// goroutines that store consumers, and the cleanup of t.TempDir fails if one of them is still writing.
func removeAfterTest(t testing.TB, dir string) {
	t.Cleanup(func() {
		eventually(t, "the server's directory is removed", func() bool { return os.RemoveAll(dir) == nil })
	})
}

// startListening starts a server with a port, which the options have afterwards. While a server restarts, another connection of
// the machine can have its port. Then startListening waits.
func startListening(t testing.TB, o *server.Options) *server.Server {
	t.Helper()
	removeAfterTest(t, o.StoreDir)
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		s, err := server.NewServer(o)
		if err != nil {
			t.Fatal(err)
		}
		if s.Start(); s.Addr() != nil {
			return s
		}
		s.Shutdown()
		s.WaitForShutdown()
	}
	t.Fatalf("port %d is not free", o.Port)
	return nil
}
