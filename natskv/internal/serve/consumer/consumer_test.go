package consumer_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/store/filestore/vfs"
)

// connect returns a connection to a database, which is closed after the test.
func connect(t testing.TB, db *kv.DB) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	nc := natskvtest.Connect(t, db)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute)) // the machine may be busy
	require.NoError(t, err)
	return nc, js
}

func openDirectory(t testing.TB, disk vfs.FS) *kv.DB {
	t.Helper()
	db, err := kv.Open("db", kv.FileSystem(disk))
	require.NoError(t, err)
	return db
}

// The client's listing of keys misses none while all are written again.
func TestKeysDuringWrites(t *testing.T) {
	const keys = 1000
	db := kv.New()
	_, js := connect(t, db)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	same, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	put := func() {
		for i := range keys {
			_, err := same.Put(t.Context(), fmt.Sprint(i), nil)
			assert.NoError(t, err)
		}
	}
	put()
	stop, stopped := make(chan bool), make(chan bool)
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				put()
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	for range 20 {
		found, err := b.Keys(t.Context())
		require.NoError(t, err)
		require.Equal(t, keys, len(found))
	}
}

// The nil entry of a watcher comes also if the last initial entries are removed before they are
// sent.
func TestNilEntryAfterRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		nc, js := connect(t, db)
		defer nc.Close()
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		for i := range 500 {
			_, err = b.Put(t.Context(), fmt.Sprint(i), make([]byte, 32<<10))
			require.NoError(t, err)
		}
		require.NoError(t, b.Delete(t.Context(), "last"))
		w, err := b.WatchAll(t.Context())
		require.NoError(t, err)
		synctest.Wait() // until the client has no space for more
		other, err := natskv.New(db).KeyValue(t.Context(), "B")
		require.NoError(t, err)
		require.NoError(t, other.PurgeDeletes(t.Context(), jetstream.DeleteMarkersOlderThan(-1)))
		n := 0
		for e := range w.Updates() {
			if e == nil {
				break
			}
			n++
		}
		require.Equal(t, 500, n)
		require.NoError(t, w.Stop())
	})
}

func consumerTo(subject string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{Durable: "D", DeliverSubject: subject, AckPolicy: jetstream.AckNonePolicy}
}

// A consumer ends with its bucket. One of a new bucket with that name is another one.
func TestConsumerOfDeletedBucket(t *testing.T) {
	nc, js := connect(t, kv.New())
	for i := range 100 {
		to := fmt.Sprint("to.", i)
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "k", "new")
		require.NoError(t, err)
		_, err = js.CreateOrUpdatePushConsumer(t.Context(), "KV_B", consumerTo(to))
		require.NoError(t, err)
		sub, err := nc.SubscribeSync(to)
		require.NoError(t, err)
		_, err = sub.NextMsg(time.Minute)
		require.NoError(t, err)
		require.NoError(t, sub.Unsubscribe())
		require.NoError(t, js.DeleteKeyValue(t.Context(), "B"))
	}
	_, err := js.PushConsumer(t.Context(), "KV_B", "D")
	require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
}

// A consumer without a subscriber does not deliver removed entries later.
func TestConsumerAfterRemoval(t *testing.T) {
	for name, remove := range map[string]func(js jetstream.JetStream) error{
		"bucket": func(js jetstream.JetStream) error { return js.DeleteKeyValue(context.Background(), "B") },
		"entries": func(js jetstream.JetStream) error {
			s, err := js.Stream(context.Background(), "KV_B")
			if err != nil {
				return err
			}
			return s.Purge(context.Background())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nc, js := connect(t, kv.New())
				defer nc.Close()
				b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
				require.NoError(t, err)
				for _, key := range []string{"a", "b", "c"} {
					_, err = b.PutString(t.Context(), key, "old")
					require.NoError(t, err)
				}
				_, err = js.CreatePushConsumer(t.Context(), "KV_B", consumerTo("d"))
				require.NoError(t, err)
				synctest.Wait()
				require.NoError(t, remove(js))
				sub, err := nc.SubscribeSync("d")
				require.NoError(t, err)
				_, err = sub.NextMsg(time.Minute)
				require.ErrorIs(t, err, nats.ErrTimeout)
			})
		})
	}
}

// A client that pulls single entries during writes gets the newest one of each key. Only the last one has none pending.
func TestPullDuringWrites(t *testing.T) {
	const keys = 2500
	_, js := connect(t, kv.New())
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	newest := map[string]uint64{}
	put := func(key int) {
		revision, err := b.Put(t.Context(), fmt.Sprint(key), nil)
		require.NoError(t, err)
		newest["$KV.B."+fmt.Sprint(key)] = revision
	}
	for i := range keys {
		put(i)
	}
	c, err := js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy})
	require.NoError(t, err)
	got := map[string]uint64{}
	for i, last := 0, uint64(0); ; i++ {
		m, err := c.Next()
		require.NoError(t, err)
		at, err := m.Metadata()
		require.NoError(t, err)
		require.Greater(t, at.Sequence.Stream, last)
		last = at.Sequence.Stream
		got[m.Subject()] = last
		if i < keys/2 {
			put(keys - 1 - i)
		} else if at.NumPending == 0 {
			break
		}
	}
	assert.Equal(t, newest, got)
}

// Consumers without a name get different ones, also at the same time.
func TestUnnamedConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, js := connect(t, kv.New())
		defer nc.Close()
		_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		old, err := nc.JetStream()
		require.NoError(t, err)
		for _, subject := range []string{"one", "two"} {
			_, err = old.AddConsumer("KV_B", &nats.ConsumerConfig{DeliverSubject: subject, AckPolicy: nats.AckNonePolicy})
			require.NoError(t, err, subject)
		}
	})
}

// Consumers are created, read, described and deleted while their bucket is deleted. The server continues.
func TestConsumersDuringDeletion(t *testing.T) {
	db, err := kv.Open(t.TempDir(), kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	nc, js := connect(t, db)
	answers := make(chan *nats.Msg, 10_000)
	_, err = nc.ChanSubscribe("answer", answers)
	require.NoError(t, err)
	_, err = nc.Subscribe("to", func(*nats.Msg) {})
	require.NoError(t, err)
	for i := range *consumerRuns * 10 {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
		require.NoError(t, err)
		for key := range 100 {
			_, err = b.PutString(t.Context(), fmt.Sprint(key), "v")
			require.NoError(t, err)
		}
		requests := []string{
			`CONSUMER.CREATE.KV_B.a {"stream_name":"KV_B","config":{"deliver_subject":"to","deliver_policy":"last_per_subject","filter_subject":">"}}`,
			`CONSUMER.CREATE.KV_B.b {"stream_name":"KV_B","config":{"durable_name":"b","ack_policy":"explicit"}}`,
			`CONSUMER.CREATE.KV_B.b {"stream_name":"KV_B","config":{"durable_name":"b","ack_policy":"explicit","headers_only":true}}`,
			`CONSUMER.LIST.KV_B`, `STREAM.INFO.KV_B {"subjects_filter":">"}`, `CONSUMER.INFO.KV_B.a`, `CONSUMER.DELETE.KV_B.b`,
		}
		requests = slices.Insert(requests, i%len(requests), "STREAM.DELETE.KV_B")
		for _, r := range requests {
			subject, body, _ := strings.Cut(r, " ")
			require.NoError(t, nc.PublishRequest("$JS.API."+subject, "answer", []byte(body)))
		}
		for range requests {
			select {
			case <-answers:
			case <-time.After(time.Minute):
				t.Fatal("no answer: the connection is", nc.Status())
			}
		}
	}
	require.Eventually(t, func() bool {
		info, err := js.AccountInfo(t.Context())
		return err == nil && info.Consumers == 0
	}, time.Minute, time.Millisecond)
}
