package natskvtest_test

import (
	"context"
	"errors"
	"reflect"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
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

func TestWatchersStopWithTheTest(t *testing.T) {
	var watchers []jetstream.KeyWatcher
	t.Run("user", func(t *testing.T) {
		connected, err := natskvtest.JetStream(t).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
		require.NoError(t, err)
		for _, b := range []jetstream.KeyValue{natskvtest.Bucket(t, jetstream.KeyValueConfig{}), connected} {
			w, err := b.WatchAll(context.Background())
			require.NoError(t, err)
			watchers = append(watchers, w)
		}
	})
	for _, w := range watchers {
		for range w.Updates() { // until it is closed
		}
	}
}

// The bubble would report the goroutine of a watcher whose channel is full.
func TestUnreadWatcherStopsWithTheBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
		w, err := b.WatchAll(context.Background())
		require.NoError(t, err)
		for i := range 2 * cap(w.Updates()) {
			_, err := b.PutString(t.Context(), strconv.Itoa(i), "")
			require.NoError(t, err)
		}
		synctest.Wait()
		require.Len(t, w.Updates(), cap(w.Updates()))
	})
}

func TestDatabaseOfTheCallerStaysOpen(t *testing.T) {
	db := kv.New()
	t.Run("user", func(t *testing.T) { natskvtest.Connect(t, db) })
	_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
}

// Every method is called with a name that is not that of a bucket. None may panic.
func TestCallsForOtherStreamsSayWhatIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := natskvtest.JetStream(t)
		arguments := map[reflect.Type]any{
			reflect.TypeFor[context.Context]():             t.Context(),
			reflect.TypeFor[string]():                      "orders",
			reflect.TypeFor[*nats.Msg]():                   nats.NewMsg("orders"),
			reflect.TypeFor[jetstream.StreamConfig]():      jetstream.StreamConfig{Name: "orders"},
			reflect.TypeFor[jetstream.ObjectStoreConfig](): jetstream.ObjectStoreConfig{Bucket: "orders"},
		}
		for method := range reflect.TypeFor[jetstream.JetStream]().Methods() {
			var in []reflect.Value
			for parameter := range method.Type.Ins() {
				if value, ok := arguments[parameter]; ok {
					in = append(in, reflect.ValueOf(value))
				} else {
					in = append(in, reflect.Zero(parameter))
				}
			}
			if method.Type.IsVariadic() {
				in = in[:len(in)-1]
			}
			out := reflect.ValueOf(js).MethodByName(method.Name).Call(in)
			succeeds := regexp.MustCompile(`KeyValue|Async|AccountInfo`).MatchString(method.Name)
			if last := len(out) - 1; !succeeds && last >= 0 && out[last].Type() == reflect.TypeFor[error]() {
				err, _ := out[last].Interface().(error)
				require.ErrorIs(t, err, errors.ErrUnsupported, method.Name)
				require.ErrorContains(t, err, "Options.Streams", method.Name)
			}
		}
		time.Sleep(time.Minute) // asynchronous calls finish

		_, err := js.Stream(t.Context(), "orders")
		require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
		_, err = js.Stream(t.Context(), "KV_orders")
		require.Equal(t, jetstream.ErrStreamNotFound, err)
	})
}
