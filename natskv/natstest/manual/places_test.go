package manual

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/ats"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// inThreePlaces runs a test in memory, in a directory, and on the fake of a cluster.
func inThreePlaces(t *testing.T, test func(*testing.T, *kv.DB)) {
	for name, open := range map[string]func(*testing.T) (*kv.DB, error){
		"memory":    func(t *testing.T) (*kv.DB, error) { return kv.New(), nil },
		"directory": func(t *testing.T) (*kv.DB, error) { return kv.Open(t.TempDir()) },
		"cluster":   func(t *testing.T) (*kv.DB, error) { return natskvtest.Cluster(t), nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, err := open(t)
				require.NoError(t, err)
				defer db.Close()
				test(t, db)
			})
		})
	}
}

// everywhere runs a test in the three places, and on a nats-server.
func everywhere(t *testing.T, test func(*testing.T, *kv.DB)) {
	inThreePlaces(t, test)
	t.Run("server", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, openCluster(t, startServer(t))) })
	})
}

// onBothServers runs a test on natskvtest and on a nats-server.
func onBothServers(t *testing.T, test func(*testing.T, jetstream.JetStream)) {
	for name, start := range map[string]func(testing.TB) jetstream.JetStream{"natskvtest": natskvtest.JetStream, "server": startServer} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, start(t)) })
		})
	}
}

// startServer starts a nats-server in a synctest bubble.
func startServer(t testing.TB) jetstream.JetStream {
	time.Sleep(time.Until(time.Unix(0, ats.AccessTime()))) // a bubble begins in the year 2000
	s, err := server.NewServer(&server.Options{JetStream: true, StoreDir: t.TempDir(), DontListen: true, NoLog: true, NoSigs: true})
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
		time.Sleep(time.Minute) // for its sleeping goroutines
	})
	require.True(t, s.ReadyForConnections(time.Minute))
	nc, err := nats.Connect("", nats.InProcessServer(s))
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	return memoryStreams{js}
}

// memoryStreams creates streams in memory, because files expire by the clock outside the bubble.
type memoryStreams struct{ jetstream.JetStream }

func (js memoryStreams) CreateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	cfg.Storage = jetstream.MemoryStorage
	return js.JetStream.CreateStream(ctx, cfg)
}

func openCluster(t *testing.T, js jetstream.JetStream) *kv.DB {
	t.Helper()
	db, err := natskv.OpenCluster(t.Context(), js)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

// bucket returns the bucket "b".
func bucket(t *testing.T, db *kv.DB, cfg kv.Config) *kv.Bucket {
	t.Helper()
	cfg.Bucket = "b"
	b, err := db.EnsureBucket(t.Context(), cfg)
	require.NoError(t, err)
	return b
}

func put(t *testing.T, b *kv.Bucket, key, value string, opts ...kv.PutOption) uint64 {
	t.Helper()
	revision, err := b.PutString(t.Context(), key, value, opts...)
	require.NoError(t, err)
	return revision
}

// values returns the values of a pattern in the order of their keys.
func values(t *testing.T, b *kv.Bucket, pattern string) (values []string) {
	t.Helper()
	for e, err := range b.Entries(t.Context(), pattern) {
		require.NoError(t, err)
		values = append(values, string(e.Value))
	}
	return values
}

func status(t *testing.T, b *kv.Bucket) kv.Status {
	t.Helper()
	s, err := b.Status(t.Context())
	require.NoError(t, err)
	return s
}

func errOf[T any](_ T, err error) error { return err }
