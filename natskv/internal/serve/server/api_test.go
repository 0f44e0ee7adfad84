package server_test

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// code returns the code of an error of the JetStream API, or 0.
func code(err error) int {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok {
		return int(api.ErrorCode)
	}
	return 0
}

// Connections to the same database exchange messages. One member of a queue group gets each.
func TestConnectMessages(t *testing.T) {
	db := kv.New()
	a, _ := connect(t, db)
	b, _ := connect(t, db)
	_, err := a.Request("sum", nil, time.Minute)
	require.Equal(t, nats.ErrNoResponders, err)
	for range 2 {
		_, err := b.QueueSubscribe("*", "adders", func(m *nats.Msg) {
			answer := nats.NewMsg(m.Reply)
			answer.Header.Set("Unit", m.Header.Get("Unit"))
			answer.Data = fmt.Append(nil, len(m.Data))
			assert.NoError(t, b.PublishMsg(answer))
		})
		require.NoError(t, err)
	}
	all, err := a.SubscribeSync(">")
	require.NoError(t, err)
	require.NoError(t, a.Flush())
	require.NoError(t, b.Flush())
	request := &nats.Msg{Subject: "sum", Data: []byte("123"), Header: nats.Header{"Unit": {"kg"}}}
	answer, err := a.RequestMsg(request, time.Minute)
	require.NoError(t, err)
	assert.Equal(t, "3", string(answer.Data))
	assert.Equal(t, "kg", answer.Header.Get("Unit"))
	require.NoError(t, b.FlushTimeout(time.Minute)) // the answer has been routed to all subscriptions
	require.NoError(t, a.FlushTimeout(time.Minute))
	n, _, err := all.Pending()
	require.NoError(t, err)
	assert.Equal(t, 2, n, "the request and one answer")

	other, _ := connect(t, kv.New())
	_, err = other.Request("sum", nil, time.Minute)
	require.Equal(t, nats.ErrNoResponders, err, "another database")
}

// Headers of a message are conditions of the bucket, belong to the entry, or are an error.
func TestConnectHeaders(t *testing.T) {
	_, js := connect(t, kv.New())
	_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 5, LimitMarkerTTL: time.Minute})
	require.NoError(t, err)
	put := func(name, value string) (*jetstream.PubAck, error) {
		m := &nats.Msg{Subject: "$KV.B.k", Data: []byte("v"), Header: nats.Header{}}
		m.Header[name] = []string{value}
		return js.PublishMsg(t.Context(), m)
	}
	for _, row := range []struct {
		name, value string
		code        int
	}{
		{"Nats-Expected-Stream", "KV_B", 0},
		{"Nats-Expected-Stream", "KV_C", 10060},
		{"Nats-Expected-Last-Subject-Sequence", "1", 0},
		{"Nats-Expected-Last-Subject-Sequence", "1", 10071},
		{"Nats-Expected-Last-Subject-Sequence", "x", 10071},
		{"Nats-Expected-Last-Sequence", "2", 0},
		{"Nats-Expected-Last-Sequence", "2", 10071},
		{"Nats-TTL", "60", 0},
		{"Nats-TTL", "1m", 0},
		{"Nats-TTL", "1ms", 10165},
		{"Nats-TTL", "soon", 10165},
		{"Nats-Rollup", "some", 10111},
		{"KV-Operation", "PURGE", 10111},
		{"Trace-Id", "7", 0},
		{"Nats-Incr", "+1", 10168},
		{"Nats-Msg-Id", "first", 0},
	} {
		_, err := put(row.name, row.value)
		assert.Equal(t, row.code, code(err), "%s: %s: %v", row.name, row.value, err)
		assert.Equal(t, row.code == 0, err == nil, "%s: %s: %v", row.name, row.value, err)
	}
	again, err := put("Nats-Msg-Id", "first")
	require.NoError(t, err)
	assert.True(t, again.Duplicate)
	assert.EqualValues(t, 7, again.Sequence)
}

// A condition is for the state behind the messages that the connection has sent before, also if they are not on the disk yet.
func TestConditionsOfAsyncMessages(t *testing.T) {
	db, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	defer db.Close()
	nc, js := connect(t, db)
	defer nc.Close()
	_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	var acks []jetstream.PubAckFuture
	for i := range 100 {
		m := &nats.Msg{Subject: fmt.Sprint("$KV.B.k", i%3), Header: nats.Header{}}
		if i%5 == 4 {
			m.Header.Set(jetstream.ExpectedLastSeqHeader, fmt.Sprint(i))
		}
		ack, err := js.PublishMsgAsync(m)
		require.NoError(t, err)
		acks = append(acks, ack)
	}
	for i, ack := range acks {
		select {
		case ok := <-ack.Ok():
			require.EqualValues(t, i+1, ok.Sequence)
		case err := <-ack.Err():
			require.NoError(t, err)
		}
	}
}

// Unsupported requests are rejected with an error that names them.
func TestConnectUnsupported(t *testing.T) {
	_, js := connect(t, kv.New())
	ctx := t.Context()
	_, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	stream, err := js.Stream(ctx, "KV_B")
	require.NoError(t, err)
	cfg := stream.CachedInfo().Config
	change := func(f func(*jetstream.StreamConfig)) error {
		cfg := cfg
		f(&cfg)
		_, err := js.UpdateStream(ctx, cfg)
		return err
	}
	for want, err := range map[string]error{
		`stream "ORDERS" is not a key-value bucket`: second(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS"})),
		`stream "OBJ_O" is not a key-value bucket`:  second(js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "O"})),
		`a bucket cannot have max_msgs 5`:           change(func(c *jetstream.StreamConfig) { c.MaxMsgs = 5 }),
		`a bucket cannot have subjects ["other"]`:   change(func(c *jetstream.StreamConfig) { c.Subjects = []string{"other"} }),
		`Mirror of bucket "M"`: second(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{
			Bucket: "M", Mirror: &jetstream.StreamSource{Name: "B"},
		})),
		`message delete not permitted`: stream.DeleteMsg(ctx, 1),
		`replay_policy`: second(js.CreatePushConsumer(ctx, "KV_B", jetstream.ConsumerConfig{
			DeliverSubject: "x", ReplayPolicy: jetstream.ReplayOriginalPolicy,
		})),
	} {
		assert.ErrorContains(t, err, want)
	}
	require.NoError(t, change(func(c *jetstream.StreamConfig) { c.Description = "allowed" }))
}

func second[T any](_ T, err error) error { return err }

// A status is the client's own type. Its stream and times survive a restart.
func TestStatus(t *testing.T) {
	disk := crashfs.New()
	db := openDirectory(t, disk)
	b := newBucket(t, db, jetstream.KeyValueConfig{})
	play(t, b, "a a b")
	info := func(b jetstream.KeyValue) *jetstream.StreamInfo {
		s, err := b.Status(t.Context())
		require.NoError(t, err)
		return s.(*jetstream.KeyValueBucketStatus).StreamInfo()
	}
	before := info(b)
	assert.WithinDuration(t, time.Now(), before.Created, time.Minute)
	a, err := b.Get(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, a.Created(), before.State.FirstTime)
	assert.EqualValues(t, 2, before.State.FirstSeq)
	assert.EqualValues(t, 3, before.State.LastSeq)
	assert.EqualValues(t, 2, before.State.NumSubjects)
	require.NoError(t, db.Close())

	db = openDirectory(t, disk)
	defer func() { require.NoError(t, db.Close()) }()
	_, js := connect(t, db)
	b, err = js.KeyValue(t.Context(), "B")
	require.NoError(t, err)
	after := info(b)
	before.TimeStamp, after.TimeStamp = time.Time{}, time.Time{}
	assert.Equal(t, before, after)
	var statuses []jetstream.KeyValueStatus
	for s := range natskv.New(db).KeyValueStores(t.Context()).Status() {
		statuses = append(statuses, s)
	}
	require.Len(t, statuses, 1)
	assert.IsType(t, (*jetstream.KeyValueBucketStatus)(nil), statuses[0])
}

// A purge of a stream can keep some revisions, and leaves no markers.
func TestConnectPurge(t *testing.T) {
	_, js := connect(t, kv.New())
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 5})
	require.NoError(t, err)
	play(t, b, "a a b.x b.y a b.x")
	stream, err := js.Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	for _, row := range []struct {
		opts []jetstream.StreamPurgeOpt
		want string
	}{
		{[]jetstream.StreamPurgeOpt{jetstream.WithPurgeSubject("$KV.C.>")}, "a1 a2 b.x3 b.y4 a5 b.x6"},
		{[]jetstream.StreamPurgeOpt{jetstream.WithPurgeSubject("$KV.B.b.*"), jetstream.WithPurgeKeep(2)}, "a1 a2 b.y4 a5 b.x6"},
		{[]jetstream.StreamPurgeOpt{jetstream.WithPurgeSubject("$KV.B.a"), jetstream.WithPurgeSequence(2)}, "a2 b.y4 a5 b.x6"},
		{nil, ""},
	} {
		require.NoError(t, stream.Purge(t.Context(), row.opts...))
		assert.Equal(t, row.want, history(t, b, ">"))
	}
}

// The connection reuses its buffers while writes to a directory are in progress.
func TestConcurrentPutsInDirectory(t *testing.T) {
	db, err := kv.Open("db", kv.FileSystem(crashfs.New()))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	_, js := connect(t, db)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	var writers sync.WaitGroup
	for i := range 50 {
		writers.Go(func() {
			for j := range 20 {
				key := fmt.Sprint(i, ".", j)
				_, err := b.PutString(t.Context(), key, key)
				assert.NoError(t, err)
			}
		})
	}
	writers.Wait()
	all, err := js.KeyValue(t.Context(), "B")
	require.NoError(t, err)
	w, err := all.WatchAll(t.Context())
	require.NoError(t, err)
	defer w.Stop()
	for e := <-w.Updates(); e != nil; e = <-w.Updates() {
		require.Equal(t, e.Key(), string(e.Value()))
	}
}

// A message ID is forgotten after the TTL of the bucket, as the configuration of the stream says.
// TTL "never" is impossible in such a bucket.
func TestMessageIDsAndTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		_, js := connect(t, db)
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", TTL: 2 * time.Second})
		require.NoError(t, err)
		publish := func() *jetstream.PubAck {
			ack, err := js.Publish(t.Context(), "$KV.B.k", nil, jetstream.WithMsgID("1"))
			require.NoError(t, err)
			return ack
		}
		require.False(t, publish().Duplicate)
		require.True(t, publish().Duplicate)
		time.Sleep(2 * time.Second)
		require.False(t, publish().Duplicate)
		_, err = b.Get(t.Context(), "k")
		require.NoError(t, err)
		_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.B.k", Header: nats.Header{"Nats-TTL": {"never"}}})
		require.NotZero(t, code(err))
	})
}

// A listener that has no file descriptor for the first connection.
type fullListener struct {
	net.Listener
	failed bool
}

func (l *fullListener) Accept() (net.Conn, error) {
	if !l.failed {
		l.failed = true
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: syscall.EMFILE}
	}
	return l.Listener.Accept()
}

// A server that has too many connections for a moment continues.
func TestTooManyConnections(t *testing.T) {
	s := natskv.NewServer(kv.New())
	defer s.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(&fullListener{Listener: l}) }()
	nc, err := nats.Connect("nats://"+l.Addr().String(), nats.Timeout(time.Minute))
	require.NoError(t, err)
	nc.Close()
	require.NoError(t, l.Close())
	require.ErrorIs(t, <-ended, net.ErrClosed)
}

// A value that the disk cannot read is an error for clients. They must not take the key for missing.
func TestUnreadableValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db := openDirectory(t, disk)
		nc, js := connect(t, db)
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "k", "v")
		require.NoError(t, err)
		synctest.Wait()
		disk.Fail(disk.Calls()+1, syscall.EIO)
		_, err = b.Get(t.Context(), "k")
		require.ErrorContains(t, err, syscall.EIO.Error())
		nc.Close()
		require.NoError(t, db.Close())
	})
}
