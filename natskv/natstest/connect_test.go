package natstest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// overConnection returns a client of a new database over natskv.Connect.
func overConnection(t testing.TB) jetstream.JetStream {
	t.Helper()
	return jetStream(t, dial(t)(natskv.Connect(kv.New())))
}

// BenchmarkConnect compares natskv.Connect with a server in the same process, through the same
// client. Start includes the first Put.
func BenchmarkConnect(b *testing.B) {
	for _, side := range []struct {
		name string
		open func(testing.TB) *nats.Conn
	}{
		{"natskv", func(t testing.TB) *nats.Conn { return dial(t)(natskv.Connect(kv.New())) }},
		{"server", func(t testing.TB) *nats.Conn {
			return dial(t)(nats.Connect("", nats.InProcessServer(startInMemory(t))))
		}},
	} {
		b.Run("Start/"+side.name, func(b *testing.B) {
			for b.Loop() {
				putValue(b, bucketOf(b, side.open(b)), "k")
			}
		})
		nc := side.open(b)
		bucket := bucketOf(b, nc)
		putValue(b, bucket, "k")
		b.Run("Put/"+side.name, func(b *testing.B) {
			for b.Loop() {
				putValue(b, bucket, "k")
			}
		})
		b.Run("Get/"+side.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := bucket.Get(b.Context(), "k"); err != nil {
					b.Fatal(err)
				}
			}
		})
		const keys = 10_000
		for i := range keys {
			putValue(b, bucket, fmt.Sprint("k", i))
		}
		b.Run("Watch10k/"+side.name, func(b *testing.B) {
			for b.Loop() {
				w, err := bucket.WatchAll(b.Context())
				if err != nil {
					b.Fatal(err)
				}
				for e := range w.Updates() {
					if e == nil {
						break
					}
				}
				_ = w.Stop()
			}
		})
	}
}

// TestDay waits for a key with a TTL of a day in a bubble, with a watcher that is told. With -v it
// shows how long that takes.
func TestDay(t *testing.T) {
	for name, open := range map[string]func(testing.TB) *nats.Conn{
		"natskv": func(t testing.TB) *nats.Conn { return dial(t)(natskv.Connect(kv.New())) },
		"server": func(t testing.TB) *nats.Conn {
			return dial(t)(nats.Connect("", nats.InProcessServer(start(t, t.TempDir()))))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js := jetStream(t, open(t))
				cfg := jetstream.KeyValueConfig{Bucket: "B", Storage: jetstream.MemoryStorage, LimitMarkerTTL: time.Minute}
				b, err := js.CreateKeyValue(t.Context(), cfg)
				if err != nil {
					t.Fatal(err)
				}
				w, err := b.WatchAll(t.Context(), jetstream.UpdatesOnly(), jetstream.IgnoreDeletes())
				if err != nil {
					t.Fatal(err)
				}
				defer w.Stop()
				if _, err := b.Create(t.Context(), "k", nil, jetstream.KeyTTL(24*time.Hour)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(24*time.Hour + time.Second)
				if _, err := b.Get(t.Context(), "k"); err != jetstream.ErrKeyNotFound {
					t.Fatal(err)
				}
			})
		})
	}
}

func dial(t testing.TB) func(*nats.Conn, error) *nats.Conn {
	return func(nc *nats.Conn, err error) *nats.Conn {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		return nc
	}
}

func startInMemory(t testing.TB) *server.Server { return start(t, t.TempDir()) }

func bucketOf(t testing.TB, nc *nats.Conn) jetstream.KeyValue {
	js := jetStream(t, nc)
	cfg := jetstream.KeyValueConfig{Bucket: "B", Storage: jetstream.MemoryStorage}
	b, err := js.CreateKeyValue(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func putValue(t testing.TB, b jetstream.KeyValue, key string) {
	if _, err := b.Put(t.Context(), key, make([]byte, 128)); err != nil {
		t.Fatal(err)
	}
}

// doors connect to a new server, or to natskv.
var doors = map[string]func(testing.TB) jetstream.JetStream{"server": connect, "natskv": overConnection}
