package natstest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/explore"
	"github.com/revkv/kv/natskv/natskvtest"
)

func embeddedServer(t testing.TB) jetstream.JetStream {
	s, err := server.NewServer(&server.Options{JetStream: true, StoreDir: t.TempDir(), DontListen: true, NoSigs: true})
	require.NoError(t, err)
	s.Start()
	t.Cleanup(s.WaitForShutdown)
	t.Cleanup(s.Shutdown)
	nc, err := nats.Connect("nats://127.0.0.1:0", nats.InProcessServer(s)) // "" would report port 4222
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	return js
}

func TestEmbeddedServerNamesNoRealServer(t *testing.T) {
	require.Equal(t, "nats://127.0.0.1:0", embeddedServer(t).Conn().ConnectedUrl())
}

func TestKitsTakeStreamsOfAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		embedded := connect(t)

		js := natskvtest.Options{Streams: embedded}.JetStream(t)

		orders, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		require.NoError(t, err)
		_, err = js.Publish(ctx, "orders.1", nil)
		require.NoError(t, err)
		_, err = js.PublishAsync("orders.2", nil)
		require.NoError(t, err)
		files, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files"})
		require.NoError(t, err)
		_, err = files.PutString(ctx, "a", "text")
		require.NoError(t, err)
		require.Same(t, embedded.Conn(), js.Conn())

		b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "settings"})
		require.NoError(t, err)
		_, err = js.PublishAsync("$KV.settings.color", []byte("red"))
		require.NoError(t, err)
		<-js.PublishAsyncComplete()
		_, err = b.Get(ctx, "color")
		require.NoError(t, err)
		_, err = js.OrderedConsumer(ctx, "KV_settings", jetstream.OrderedConsumerConfig{})
		require.NoError(t, err)
		_, err = embedded.KeyValue(ctx, "settings")
		require.ErrorIs(t, err, jetstream.ErrBucketNotFound)

		info, err := orders.Info(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 2, info.State.Msgs)
	})
}

// The program publishes again if a response of its bucket is lost.
func TestExploreWithStreams(t *testing.T) {
	options := explore.Options{Streams: func(t *explore.T) jetstream.JetStream { return embeddedServer(t) }}
	options.Limit = time.Hour
	story := explore.Story(t, options, func(t *explore.T) {
		js := t.JetStream("ann")
		orders, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Storage: jetstream.MemoryStorage})
		require.NoError(t, err)
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "sent"})
		require.NoError(t, err)
		for done := false; !done; {
			_, err = js.Publish(t.Context(), "ORDERS", nil)
			require.NoError(t, err)
			_, err = b.PutString(t.Context(), "order.1", "yes")
			done = err == nil
		}
		info, err := orders.Info(t.Context())
		require.NoError(t, err)
		if info.State.Msgs != 1 {
			t.Error("the order is published twice")
		}
	})
	require.Contains(t, story, "the order is published twice")
}
