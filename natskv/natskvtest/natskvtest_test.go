package natskvtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// The bubble would report goroutines that are left.
func TestConnectionClosesWithTheBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := natskvtest.JetStream(t).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "sessions", TTL: 24 * time.Hour})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "ann", "token")
		require.NoError(t, err)
		time.Sleep(24 * time.Hour)
		_, err = b.Get(t.Context(), "ann")
		require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
	})
}

func TestConnectToDatabase(t *testing.T) {
	db := kv.New()
	_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "settings"})
	require.NoError(t, err)
	js, err := jetstream.New(natskvtest.Connect(t, db))
	require.NoError(t, err)
	_, err = js.KeyValue(t.Context(), "settings")
	require.NoError(t, err)
}

func TestBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{TTL: 24 * time.Hour})
		_, err := b.PutString(t.Context(), "ann", "token")
		require.NoError(t, err)
		time.Sleep(24 * time.Hour)
		_, err = b.Get(t.Context(), "ann")
		require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
	})
}

func TestAcceptReplicas(t *testing.T) {
	cfg := jetstream.KeyValueConfig{Bucket: "B", Replicas: 3}
	_, err := natskvtest.JetStream(t).CreateKeyValue(t.Context(), cfg)
	require.ErrorContains(t, err, "replicas > 1")

	cluster := natskvtest.Options{AcceptReplicas: true}
	connected, err := cluster.JetStream(t).CreateKeyValue(t.Context(), cfg)
	require.NoError(t, err)
	for _, b := range []jetstream.KeyValue{connected, cluster.Bucket(t, cfg)} {
		status, err := b.Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, 3, status.Config().Replicas)
	}
}
