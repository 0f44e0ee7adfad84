package natstest

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/internal/natsgo"
)

// putAndGet requires that a replica shows a write when that has returned. It needs a bubble,
// because a write waits only five seconds for the copy, which a busy machine can exceed.
func putAndGet(t *testing.T, r *natskv.Replica, key, value string) {
	t.Helper()
	require.True(t, natsgo.InBubble())
	_, err := r.PutString(t.Context(), key, value)
	require.NoError(t, err)
	require.Equal(t, value, valueOf(t, r, key))
}

// A program reads its own writes, also while the first copy takes over, and in a bucket that was created again.
func TestReplicaShowsOwnWrites(t *testing.T) { synctest.Test(t, testReplicaShowsOwnWrites) }

func testReplicaShowsOwnWrites(t *testing.T) {
	s, _ := newBucket(t, jetstream.KeyValueConfig{})
	js := connectTo(t, s)
	var r *natskv.Replica
	for range 20 {
		r = openReplica(t, kv.New(), js)
		for n, after := 0, 0; after < 2; n++ {
			putAndGet(t, r, "k", fmt.Sprint(n))
			if r.State().Complete {
				after++
			}
		}
		require.NoError(t, r.Close())
	}
	r = openReplica(t, kv.New(), js)
	refresh(t, r)
	require.NoError(t, js.DeleteKeyValue(t.Context(), "b"))
	time.Sleep(time.Millisecond) // the time of its creation identifies a bucket
	_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	require.NoError(t, err)
	putAndGet(t, r, "k", "with revision 1")
}

// In a cluster, the server of the consumer can end while the connection stays.
func TestReplicaReplacesALostConsumer(t *testing.T) {
	synctest.Test(t, testReplicaReplacesALostConsumer)
}

func testReplicaReplacesALostConsumer(t *testing.T) {
	s, _ := newBucket(t, jetstream.KeyValueConfig{})
	js := connectTo(t, s)
	r := openReplica(t, kv.New(), js)
	refresh(t, r)
	stream, err := js.Stream(t.Context(), "KV_b")
	require.NoError(t, err)
	for name := range stream.ConsumerNames(t.Context()).Name() {
		_ = stream.DeleteConsumer(t.Context(), name) // an earlier one may have ended
	}
	putAndGet(t, r, "k", "v")
	require.NotZero(t, r.State().Interruptions)
}

// A message with "Nats-TTL: never" outlives the TTL of its bucket, also one that the bucket gets later.
func TestReplicaKeepsWhatNeverExpires(t *testing.T) {
	t.Parallel()
	cfg := jetstream.KeyValueConfig{Bucket: "b", LimitMarkerTTL: time.Second}
	s, b := newBucket(t, cfg)
	js := connectTo(t, s)
	r := openReplica(t, kv.New(), js)
	_, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.b.stays", Data: []byte("v"), Header: nats.Header{"Nats-TTL": {"never"}}})
	require.NoError(t, err)
	refresh(t, r)
	cfg.TTL = time.Second
	_, err = js.UpdateKeyValue(t.Context(), cfg)
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "goes", "v")
	require.NoError(t, err)
	refresh(t, r)
	eventually(t, "the other key expires", func() bool { return valueOf(t, b, "goes") == "none" && valueOf(t, r, "goes") == "none" })
	require.Equal(t, "v", valueOf(t, r, "stays"))
	eventually(t, "both have the same", func() bool {
		refresh(t, r)
		return stateOf(t, b, ">") == stateOf(t, r, ">")
	})
}

// PurgeDeletes returns when a part has lost its markers. After a restart without a network, the state has the revision.
func TestReplicaOfAPartPurgesAndRestarts(t *testing.T) {
	synctest.Test(t, testReplicaOfAPartPurgesAndRestarts)
}

func testReplicaOfAPartPurgesAndRestarts(t *testing.T) {
	s, b := newBucket(t, jetstream.KeyValueConfig{})
	var l line
	l.to(s)
	js, db := l.connect(t), kv.New()
	require.NoError(t, b.Delete(t.Context(), "a.1"))
	r := openReplica(t, db, js, natskv.OnlyKeys("a.*"))
	refresh(t, r)
	require.NoError(t, r.PurgeDeletes(t.Context(), jetstream.DeleteMarkersOlderThan(-1)))
	require.Empty(t, stateOf(t, r, "a.*"))
	putAndGet(t, r, "a.2", "v")
	require.EqualValues(t, 2, r.State().Newest)
	require.NoError(t, r.Close())
	l.to(nil)
	eventually(t, "disconnected", js.Conn().IsReconnecting)
	r = openReplica(t, db, js, natskv.OnlyKeys("a.*"))
	require.EqualValues(t, 2, r.State().Revision)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	require.ErrorContains(t, r.Refresh(ctx), "interrupted")
}
