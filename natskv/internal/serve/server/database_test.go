package server_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The consumers and message IDs of a database are the same for the clients of all its servers, and survive the end of any.
func TestServersShareState(t *testing.T) {
	disk := crashfs.New()
	db := openDirectory(t, disk)
	serve := func() (jetstream.JetStream, func()) {
		s := natskv.NewServer(db)
		nc, err := nats.Connect("", nats.InProcessServer(s), nats.Timeout(time.Minute))
		require.NoError(t, err)
		js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
		require.NoError(t, err)
		return js, func() {
			nc.Close()
			s.Close()
		}
	}
	local, one := connect(t, db)
	_, err := one.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 9})
	require.NoError(t, err)
	other, closeOther := serve()
	for _, js := range []jetstream.JetStream{one, other} {
		ack, err := js.Publish(t.Context(), "$KV.B.a", nil, jetstream.WithMsgID("first"))
		require.NoError(t, err)
		require.Equal(t, js == other, ack.Duplicate)
		_, err = js.Publish(t.Context(), "$KV.B.b", nil)
		require.NoError(t, err)
	}
	_, err = one.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "D"})
	require.NoError(t, err)
	next := uint64(1)
	read := func(js jetstream.JetStream) {
		t.Helper()
		c, err := js.Consumer(t.Context(), "KV_B", "D")
		require.NoError(t, err)
		m, err := c.Next()
		require.NoError(t, err)
		at, err := m.Metadata()
		require.NoError(t, err)
		require.Equal(t, next, at.Sequence.Stream)
		require.NoError(t, m.DoubleAck(t.Context()))
		next++
	}
	read(one)
	local.Close()
	read(other)
	closeOther()
	require.NoError(t, db.Close())

	db = openDirectory(t, disk)
	defer func() { require.NoError(t, db.Close()) }()
	js, closeLast := serve()
	defer closeLast()
	read(js)
}

// A consumer is stored when the database is closed, also if its clients are still connected.
func TestCloseStoresConsumers(t *testing.T) {
	disk := crashfs.New()
	for range 3 {
		db := openDirectory(t, disk)
		_, js := connect(t, db)
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		revision, err := b.PutString(t.Context(), "k", "v")
		require.NoError(t, err)
		c, err := js.CreateOrUpdateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "D", AckPolicy: jetstream.AckNonePolicy})
		require.NoError(t, err)
		m, err := c.Next()
		require.NoError(t, err)
		at, err := m.Metadata()
		require.NoError(t, err)
		require.Equal(t, revision, at.Sequence.Stream)
		require.Equal(t, revision, at.Sequence.Consumer)
		require.NoError(t, db.Close())
	}
}

// Changes are also republished after a restart, whoever makes them.
func TestRepublishAfterRestart(t *testing.T) {
	disk := crashfs.New()
	db := openDirectory(t, disk)
	_, err := natskv.New(db).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{
		Bucket: "B", RePublish: &jetstream.RePublish{Source: "$KV.B.>", Destination: "changes.>"},
	})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	db = openDirectory(t, disk)
	defer func() { require.NoError(t, db.Close()) }()
	nc, _ := connect(t, db)
	sub, err := nc.SubscribeSync("changes.*")
	require.NoError(t, err)
	require.NoError(t, nc.FlushTimeout(time.Minute))
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	_, err = b.Put(t.Context(), "k", []byte("v"))
	require.NoError(t, err)
	m, err := sub.NextMsg(time.Minute)
	require.NoError(t, err)
	require.Equal(t, "changes.k v 1", m.Subject+" "+string(m.Data)+" "+m.Header.Get("Nats-Sequence"))
}
