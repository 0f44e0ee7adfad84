package natstest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv"
)

// A site serves the buckets in a directory over TCP. It returns its port, and a function that ends
// it.
type site func(t *testing.T, dir string, port int) (int, func())

var sites = map[string]site{
	"natskv": func(t *testing.T, dir string, port int) (int, func()) {
		db, err := kv.Open(dir)
		require.NoError(t, err)
		l := listen(t, port)
		s := natskv.NewServer(db)
		s.AllowAnyone()
		served := make(chan error, 1)
		go func() { served <- s.Serve(l) }()
		return l.Addr().(*net.TCPAddr).Port, func() {
			s.Close()
			assert.NoError(t, <-served)
			assert.NoError(t, db.Close())
		}
	},
	"server": func(t *testing.T, dir string, port int) (int, func()) {
		s := startListening(t, &server.Options{
			Host: "127.0.0.1", Port: cmp.Or(port, -1), JetStream: true, StoreDir: dir, NoLog: true, NoSigs: true,
		})
		return s.Addr().(*net.TCPAddr).Port, func() {
			s.Shutdown()
			s.WaitForShutdown()
		}
	},
}

// listen waits until a port is free. While a site restarts, another connection of the machine can have it.
func listen(t *testing.T, port int) (l net.Listener) {
	t.Helper()
	require.Eventually(t, func() bool {
		var err error
		l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	return l
}

// connectAddress connects to the first of some servers, again if that ends the connection because
// the machine is too busy for a greeting in time.
func connectAddress(t testing.TB, address string) (nc *nats.Conn) {
	t.Helper()
	require.Eventually(t, func() bool {
		var err error
		nc, err = nats.Connect(address, nats.DontRandomize(), nats.Timeout(time.Minute),
			nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond))
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	t.Cleanup(nc.Close)
	return nc
}

// clientCases are what clients in other languages, and programs that others wrote, do with a bucket
// B.
var clientCases = map[string]func(t *testing.T, nc *nats.Conn, js jetstream.JetStream, b jetstream.KeyValue){
	// The JavaScript client counts the entries of a watcher up to num_pending. Only later ones are
	// updates.
	"num_pending": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, b jetstream.KeyValue) {
		for _, key := range []string{"a", "b", "a"} {
			putValue(t, b, key)
		}
		c, err := js.CreatePushConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{
			DeliverSubject: "x", FilterSubject: "$KV.B.>", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy,
			AckPolicy: jetstream.AckNonePolicy, FlowControl: true, IdleHeartbeat: 30 * time.Second, MaxDeliver: 1,
		})
		require.NoError(t, err)
		assert.EqualValues(t, 2, c.CachedInfo().NumPending)
	},
	// Kubernetes on kine and the newest Python client read buckets with pull consumers.
	"ordered consumer": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, b jetstream.KeyValue) {
		putValue(t, b, "a")
		c, err := js.OrderedConsumer(t.Context(), "KV_B", jetstream.OrderedConsumerConfig{FilterSubjects: []string{"$KV.B.>"}})
		require.NoError(t, err)
		m, err := c.Next(jetstream.FetchMaxWait(time.Minute))
		require.NoError(t, err)
		assert.Equal(t, "$KV.B.a", m.Subject())
	},
	"no ack_policy": func(t *testing.T, nc *nats.Conn, _ jetstream.JetStream, _ jetstream.KeyValue) {
		m, err := nc.Request("$JS.API.CONSUMER.CREATE.KV_B", []byte(`{"stream_name":"KV_B","config":{"deliver_subject":"x"}}`), time.Minute)
		require.NoError(t, err)
		assert.Contains(t, string(m.Data), `"ack_policy":"none"`)
	},
	// The established Python client creates every bucket like this, and uses TTLs then.
	"TTL without limit markers": func(t *testing.T, nc *nats.Conn, js jetstream.JetStream, _ jetstream.KeyValue) {
		cfg := plainStream("C")
		cfg.AllowMsgTTL = true
		s, err := js.CreateStream(t.Context(), cfg)
		require.NoError(t, err)
		assert.True(t, s.CachedInfo().Config.AllowMsgTTL)
		_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.C.a", Header: nats.Header{"Nats-TTL": {"2"}}})
		require.NoError(t, err)
	},
	// The Ruby client reads in the form that the answer allows.
	"no allow_direct": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, _ jetstream.KeyValue) {
		s, err := js.CreateStream(t.Context(), plainStream("C"))
		require.NoError(t, err)
		assert.False(t, s.CachedInfo().Config.AllowDirect)
		assert.Equal(t, jetstream.DiscardOld, s.CachedInfo().Config.Discard)
	},
	// The Rust client subscribes after it has created the consumer, and ends when nothing is pending. Clients also have a
	// subscription for all other answers.
	"subscriber after the consumer": func(t *testing.T, nc *nats.Conn, js jetstream.JetStream, b jetstream.KeyValue) {
		for _, key := range []string{"a", "b", "a"} {
			putValue(t, b, key)
		}
		_, err := nc.SubscribeSync("inbox.*")
		require.NoError(t, err)
		_, err = js.CreatePushConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{
			DeliverSubject: "inbox.x", FilterSubject: "$KV.B.>", AckPolicy: jetstream.AckNonePolicy, MaxDeliver: 1, MemoryStorage: true,
			FlowControl: true, IdleHeartbeat: 5 * time.Second, InactiveThreshold: 30 * time.Second, Replicas: 1,
		})
		require.NoError(t, err)
		sub, err := nc.SubscribeSync("inbox.x")
		require.NoError(t, err)
		for i, want := range []string{"b", "a"} {
			m, err := sub.NextMsg(time.Minute)
			require.NoError(t, err)
			assert.Equal(t, "$KV.B."+want, m.Subject)
			meta, err := m.Metadata()
			require.NoError(t, err)
			assert.EqualValues(t, i+1, meta.Sequence.Consumer)
			assert.EqualValues(t, 1-i, meta.NumPending)
		}
	},
	// The PHP client creates buckets whose keys have no dot.
	"keys without dots": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, _ jetstream.KeyValue) {
		cfg := plainStream("C")
		cfg.Subjects = []string{"$KV.C.*"}
		s, err := js.CreateStream(t.Context(), cfg)
		require.NoError(t, err)
		assert.Equal(t, cfg.Subjects, s.CachedInfo().Config.Subjects)
		_, err = js.Publish(t.Context(), "$KV.C.a", nil)
		require.NoError(t, err)
		_, err = js.Publish(t.Context(), "$KV.C.a.b", nil)
		assert.ErrorIs(t, err, jetstream.ErrNoStreamResponse)
	},
	"keys of other clients": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, _ jetstream.KeyValue) {
		for _, key := range []string{"x!", "user:1", "a@b", "größe"} {
			_, err := js.Publish(t.Context(), "$KV.B."+key, []byte("1"))
			assert.NoError(t, err, key)
		}
	},
	// The .NET client adds it to every write while tracing is on.
	"trace header": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, b jetstream.KeyValue) {
		_, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.B.a", Header: nats.Header{"traceparent": {"00-1-2-01"}}})
		require.NoError(t, err)
		_, err = b.Get(t.Context(), "a")
		require.NoError(t, err)
	},
	// The Rust client cannot read null there.
	"account without tiers": func(t *testing.T, nc *nats.Conn, _ jetstream.JetStream, _ jetstream.KeyValue) {
		m, err := nc.Request("$JS.API.INFO", nil, time.Minute)
		require.NoError(t, err)
		var account map[string]any
		require.NoError(t, json.Unmarshal(m.Data, &account))
		assert.NotContains(t, account, "tiers")
	},
	// The Rust client asks until it has as many as the total.
	"pages of subjects": func(t *testing.T, nc *nats.Conn, _ jetstream.JetStream, b jetstream.KeyValue) {
		putValue(t, b, "a")
		m, err := nc.Request("$JS.API.STREAM.INFO.KV_B", []byte(`{"subjects_filter":">","offset":1}`), time.Minute)
		require.NoError(t, err)
		assert.Contains(t, string(m.Data), `"total":1`)
		assert.NotContains(t, string(m.Data), "$KV.B.a")
	},
	"bulk get": func(t *testing.T, nc *nats.Conn, _ jetstream.JetStream, b jetstream.KeyValue) {
		for _, key := range []string{"a", "b", "c.d", "a"} {
			putValue(t, b, key)
		}
		sub, err := nc.SubscribeSync("answers")
		require.NoError(t, err)
		for request, want := range map[string]string{
			`{"multi_last":["$KV.B.a","$KV.B.c.*"]}`:              "3 4 EOB",
			`{"multi_last":["$KV.B.>","$KV.B.a"],"up_to_seq":2}`:  "2 EOB",
			`{"multi_last":["$KV.B.>"],"batch":2}`:                "2 3 EOB",
			`{"multi_last":["$KV.B.x"]}`:                          "No Results",
			`{"seq":2,"batch":2}`:                                 "2 3 EOB",
			`{"next_by_subj":"$KV.B.*","seq":1,"batch":9}`:        "2 4 EOB",
			`{"batch":1,"start_time":"2020-01-02T15:04:05Z"}`:     "2 EOB",
			`{"last_by_subj":"$KV.B.a","batch":1}`:                "Bad Request",
			`{"multi_last":["$KV.B.a"],"last_by_subj":"$KV.B.a"}`: "Bad Request",
		} {
			require.NoError(t, nc.PublishRequest("$JS.API.DIRECT.GET.KV_B", "answers", []byte(request)))
			var got []string
			for {
				m, err := sub.NextMsg(time.Minute)
				require.NoError(t, err, request)
				if status := m.Header.Get("Description"); status != "" {
					got = append(got, status)
					break
				}
				got = append(got, m.Header.Get("Nats-Sequence"))
			}
			assert.Equal(t, want, strings.Join(got, " "), request)
		}
	},
	// The established Python client allows patterns in purges.
	"purge of a pattern": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, b jetstream.KeyValue) {
		for _, key := range []string{"a", "a.b", "a.c", "a.c.d"} {
			putValue(t, b, key)
		}
		ack, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.B.a.*", Header: nats.Header{"KV-Operation": {"PURGE"}, "Nats-Rollup": {"sub"}}})
		require.NoError(t, err)
		assert.EqualValues(t, 5, ack.Sequence)
		keys, err := b.Keys(t.Context())
		require.NoError(t, err)
		assert.ElementsMatch(t, []string{"a", "a.c.d"}, keys)
		s, err := b.Status(t.Context())
		require.NoError(t, err)
		assert.EqualValues(t, 3, s.Values())
	},
	// A consumer whose subscriber is away must not keep the values.
	"consumer of a deleted bucket": func(t *testing.T, _ *nats.Conn, js jetstream.JetStream, b jetstream.KeyValue) {
		for range 3 {
			putValue(t, b, "a")
		}
		for _, name := range []string{"push", "pull"} {
			cfg := jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckNonePolicy}
			var err error
			if name == "push" {
				cfg.DeliverSubject = "away"
				_, err = js.CreatePushConsumer(t.Context(), "KV_B", cfg)
			} else {
				_, err = js.CreateConsumer(t.Context(), "KV_B", cfg)
			}
			require.NoError(t, err)
		}
		require.NoError(t, js.DeleteKeyValue(t.Context(), "B"))
		require.Eventually(t, func() bool {
			account, err := js.AccountInfo(t.Context())
			return err == nil && account.Consumers == 0
		}, time.Minute, 10*time.Millisecond)
	},
}

// plainStream is a bucket as a client without KeyValueConfig creates it.
func plainStream(bucket string) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: "KV_" + bucket, Subjects: []string{"$KV." + bucket + ".>"}, MaxMsgsPerSubject: 5, MaxBytes: -1, MaxMsgs: -1,
		AllowRollup: true, DenyDelete: true,
	}
}

// Clients find here what they find on a server.
func TestClients(t *testing.T) {
	for where, start := range sites {
		for name, run := range clientCases {
			t.Run(where+"/"+name, func(t *testing.T) {
				t.Parallel()
				port, stop := start(t, t.TempDir(), 0)
				t.Cleanup(stop)
				nc := connectAddress(t, localAddress(port))
				js := jetStream(t, nc)
				b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
				require.NoError(t, err)
				run(t, nc, js, b)
			})
		}
	}
}

// Consumers continue after a restart where they were.
func TestConsumersAfterRestart(t *testing.T) {
	for where, start := range sites {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			link := proxy.NewSwitch(t)
			port, stop := start(t, dir, 0)
			link.Forward(localAddress(port))
			nc := connectAddress(t, link.Address())
			js := jetStream(t, nc)
			b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
			require.NoError(t, err)
			subs := map[string]*nats.Subscription{}
			for _, name := range []string{"durable", ""} {
				subs[name], err = nc.SubscribeSync("to." + name + "x")
				require.NoError(t, err)
				_, err = js.CreatePushConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{
					Durable: name, DeliverSubject: "to." + name + "x", AckPolicy: jetstream.AckNonePolicy,
					InactiveThreshold: time.Minute, // for the restart
				})
				require.NoError(t, err)
			}
			pull, err := js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "pull", AckPolicy: jetstream.AckNonePolicy})
			require.NoError(t, err)
			receive := func(want string) {
				t.Helper()
				for name, sub := range subs {
					m, err := sub.NextMsg(time.Minute)
					require.NoError(t, err, name)
					assert.Equal(t, "$KV.B."+want, m.Subject, name)
				}
				m, err := pull.Next()
				require.NoError(t, err)
				assert.Equal(t, "$KV.B."+want, m.Subject())
			}
			putValue(t, b, "a")
			receive("a")
			link.Forward("")
			stop()
			port, stop = start(t, dir, 0)
			link.Forward(localAddress(port))
			t.Cleanup(stop)
			require.Eventually(t, func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second) // a request is lost with its connection
				defer cancel()
				_, err := b.PutString(ctx, "b", "1")
				return err == nil
			}, time.Minute, 10*time.Millisecond)
			receive("b")
		})
	}
}

// A message that arrives again after a restart is a duplicate.
func TestMessageIDsAfterRestart(t *testing.T) {
	for where, start := range sites {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for restarted := range 2 {
				port, stop := start(t, dir, 0)
				nc := connectAddress(t, localAddress(port))
				js := jetStream(t, nc)
				_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
				require.NoError(t, err)
				ack, err := js.Publish(t.Context(), "$KV.B.a", []byte("1"), jetstream.WithMsgID("7"))
				require.NoError(t, err)
				assert.Equal(t, restarted == 1, ack.Duplicate)
				assert.EqualValues(t, 1, ack.Sequence)
				nc.Close()
				stop()
			}
		})
	}
}
