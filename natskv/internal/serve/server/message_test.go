package server_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// What other programs read from the stream of a bucket is what a server has there.
func TestStreamOfBucket(t *testing.T) {
	nc, js := connect(t, kv.New())
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", TTL: time.Hour})
	require.NoError(t, err)
	for _, key := range []string{"a", "b", "b", "c"} {
		_, err := b.PutString(t.Context(), key, "12345")
		require.NoError(t, err)
	}
	require.NoError(t, b.Purge(t.Context(), "c"))
	s, err := js.Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	info, err := s.Info(t.Context(), jetstream.WithDeletedDetails(true))
	require.NoError(t, err)
	assert.Equal(t, []uint64{2, 4}, info.State.Deleted)
	_, err = s.GetLastMsgForSubject(t.Context(), "a")
	assert.ErrorIs(t, err, jetstream.ErrMsgNotFound)
	m, err := s.GetLastMsgForSubject(t.Context(), "$KV.B.c")
	require.NoError(t, err)
	assert.Empty(t, m.Header.Get(jetstream.MarkerReasonHeader), "nothing has expired")

	old, err := nc.JetStream()
	require.NoError(t, err)
	sub, err := old.SubscribeSync("$KV.B.a", nats.OrderedConsumer(), nats.HeadersOnly())
	require.NoError(t, err)
	message, err := sub.NextMsg(time.Minute)
	require.NoError(t, err)
	assert.Equal(t, "5", message.Header.Get(nats.MsgSize))
}

// Programs that publish to the subjects of a bucket get the answers of a server.
func TestPublishLikeAServer(t *testing.T) {
	_, js := connect(t, kv.New())
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 5})
	require.NoError(t, err)
	once := []jetstream.PublishOpt{jetstream.WithMsgID("1"), jetstream.WithExpectLastSequencePerSubject(0)}
	_, err = js.Publish(t.Context(), "$KV.B.k", nil, once...)
	require.NoError(t, err)
	_, err = js.Publish(t.Context(), "$KV.B.k", nil, once...)
	require.ErrorContains(t, err, "wrong last sequence: 1", "the condition is checked before the ID")
	_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.B.k", Header: nats.Header{"KV-Operation": {"PURGE"}}})
	require.ErrorContains(t, err, "a purge without Nats-Rollup is not supported")
	history, err := b.History(t.Context(), "k")
	require.NoError(t, err)
	require.Len(t, history, 1)
	name, err := js.StreamNameBySubject(t.Context(), "$KV.*.x")
	require.NoError(t, err)
	require.Equal(t, "KV_B", name)
}
