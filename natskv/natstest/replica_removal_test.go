package natstest

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func mustPut(t testing.TB, b jetstream.KeyValue, key, value string) uint64 {
	t.Helper()
	revision, err := b.PutString(t.Context(), key, value)
	require.NoError(t, err)
	return revision
}

func streamOf(t testing.TB, js jetstream.JetStream) jetstream.Stream {
	t.Helper()
	stream, err := js.Stream(t.Context(), "KV_b")
	require.NoError(t, err)
	return stream
}

// reconfigure changes the stream of the bucket b.
func reconfigure(t testing.TB, js jetstream.JetStream, change func(*jetstream.StreamConfig)) {
	t.Helper()
	cfg := streamOf(t, js).CachedInfo().Config
	change(&cfg)
	_, err := js.UpdateStream(t.Context(), cfg)
	require.NoError(t, err)
}

// createStream creates the bucket b with settings that the client does not offer.
func createStream(t testing.TB, js jetstream.JetStream, cfg jetstream.StreamConfig) jetstream.KeyValue {
	t.Helper()
	cfg.Name = "KV_b"
	cfg.Subjects = []string{"$KV.b.>"}
	cfg.AllowRollup = true
	_, err := js.CreateStream(t.Context(), cfg)
	require.NoError(t, err)
	b, err := js.KeyValue(t.Context(), "b")
	require.NoError(t, err)
	return b
}

// requireDelivery requires that the next entry of a watcher has a value.
func requireDelivery(t testing.TB, w jetstream.KeyWatcher, value string) {
	t.Helper()
	select {
	case e := <-w.Updates():
		require.NotNil(t, e, "the watcher has ended")
		require.Equal(t, value, string(e.Value()))
	case <-time.After(time.Minute):
		t.Fatal("the watcher delivers nothing")
	}
}

// Removals reach the copy without a Refresh and without a pause of the writer, by each of the ways
// to find them, and also if the server allows only one consumer.
func TestReplicaFindsRemovalsInTheBackground(t *testing.T) {
	for _, partial := range []bool{false, true} {
		for _, overwrites := range []int{0, 3000} { // the latter are too many to list
			for _, consumers := range []int{-1, 1} {
				t.Run(fmt.Sprintf("partial=%v,overwrites=%d,consumers=%d", partial, overwrites, consumers), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { findRemovals(t, partial, overwrites, consumers) })
				})
			}
		}
	}
}

func findRemovals(t *testing.T, partial bool, overwrites, consumers int) {
	s := start(t, t.TempDir())
	js := connectTo(t, s)
	b := createStream(t, js, jetstream.StreamConfig{MaxMsgsPerSubject: 1, MaxConsumers: consumers, Storage: jetstream.MemoryStorage})
	mustPut(t, b, "a.stays", "v")
	mustPut(t, b, "a.value", "v")
	require.NoError(t, b.Delete(t.Context(), "a.marker"))
	for range overwrites {
		require.NoError(t, js.Conn().Publish("$KV.b.other", nil))
	}
	mustPut(t, b, "other", "v")
	limit := 15 * time.Second
	var opts []natskv.ReplicaOption
	if partial {
		limit = 45 * time.Second
		opts = append(opts, natskv.OnlyKeys("a.*"))
	}
	r := openReplica(t, kv.New(), distantClient(t, s), opts...)
	refresh(t, r)
	w, err := r.Watch(t.Context(), "a.stays", jetstream.UpdatesOnly())
	require.NoError(t, err)
	run, stop := background(t)
	run(func(ctx context.Context) {
		for n := 0; ctx.Err() == nil; n++ {
			_, _ = b.Put(ctx, fmt.Sprint("a.busy", n%50), nil)
			time.Sleep(40 * time.Millisecond)
		}
	})
	for _, key := range []string{"a.marker", "a.value"} {
		require.NoError(t, streamOf(t, js).Purge(t.Context(), jetstream.WithPurgeSubject("$KV.b."+key)))
		began := time.Now()
		eventually(t, "the removal", func() bool { _, err := r.History(t.Context(), key); return err != nil })
		require.Less(t, time.Since(began), limit)
		t.Log(key, time.Since(began))
	}
	stop()
	mustPut(t, b, "a.stays", "new")
	requireDelivery(t, w, "new")
	require.EqualValues(t, 1, r.State().Copies)
	require.Zero(t, r.State().Interruptions)
	require.NoError(t, r.Close())
	require.Zero(t, streamOf(t, js).CachedInfo().State.Consumers, "Close deletes the consumer")
}

// After a message is deleted from the middle of a history, the server has room for the next write,
// so the copy must not trim the oldest revision.
func TestReplicaKeepsHistoryAfterADeletedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, t.TempDir())
		js := connectTo(t, s)
		b := createStream(t, js, jetstream.StreamConfig{MaxMsgsPerSubject: 3})
		r := openReplica(t, kv.New(), distantClient(t, s))
		for i := range 3 {
			putAndGet(t, r, "k", fmt.Sprint(i))
		}
		refresh(t, r)
		require.NoError(t, streamOf(t, js).DeleteMsg(t.Context(), 2))
		mustPut(t, b, "k", "new")
		time.Sleep(2 * time.Second)
		require.Equal(t, stateOf(t, b, ">"), stateOf(t, r, ">"))
		refresh(t, r)
		require.EqualValues(t, 1, r.State().Copies)
	})
}

// If the copy has trimmed revisions before it learns of a longer history, a new copy replaces it.
// Watchers do not notice.
func TestReplicaWatcherSurvivesALongerHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newBucket(t, jetstream.KeyValueConfig{})
		mustPut(t, b, "k", "1")
		r := openReplica(t, kv.New(), distantClient(t, s))
		refresh(t, r)
		w, err := r.Watch(t.Context(), "k")
		require.NoError(t, err)
		requireDelivery(t, w, "1")
		require.Nil(t, <-w.Updates())
		reconfigure(t, connectTo(t, s), func(cfg *jetstream.StreamConfig) { cfg.MaxMsgsPerSubject = 5 })
		mustPut(t, b, "k", "2")
		requireDelivery(t, w, "2")
		refresh(t, r)
		require.Equal(t, stateOf(t, b, ">"), stateOf(t, r, ">"))
		mustPut(t, b, "k", "3")
		requireDelivery(t, w, "3")
	})
}

// Servers 2.10 to 2.12 report another creation time after a restart. The link simulates that.
func TestReplicaIgnoresAChangedCreationTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newBucket(t, jetstream.KeyValueConfig{})
		var restarts atomic.Int64
		created := regexp.MustCompile(`"created":"\d{4}`)
		link := &distantLink{server: s}
		link.EditResponses = func(data []byte) []byte {
			return created.ReplaceAll(data, fmt.Appendf(nil, `"created":"%d`, 2030+restarts.Load()))
		}
		mustPut(t, b, "k", "0")
		db, edge := kv.New(), jetStream(t, link.connect(t))
		r := openReplica(t, db, edge)
		refresh(t, r)
		w, err := r.Watch(t.Context(), "k", jetstream.UpdatesOnly())
		require.NoError(t, err)
		restarts.Add(1)
		refresh(t, r)
		mustPut(t, b, "k", "1")
		requireDelivery(t, w, "1")
		require.EqualValues(t, 1, r.State().Copies)

		require.NoError(t, r.Close())
		restarts.Add(1)
		mustPut(t, b, "k", "2") // so that no revision is common to both
		r = openReplica(t, db, edge)
		refresh(t, r)
		require.Equal(t, "2", valueOf(t, r, "k"))
		require.Zero(t, r.State().Copies)
	})
}

// A recreated bucket ends the watchers, also if it has reached the revisions of the old one.
func TestReplicaOfARecreatedBucketEndsWatchers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newBucket(t, jetstream.KeyValueConfig{})
		js := connectTo(t, s)
		mustPut(t, b, "old", "v")
		r := openReplica(t, kv.New(), distantClient(t, s))
		refresh(t, r)
		w, err := r.WatchAll(t.Context(), jetstream.UpdatesOnly())
		require.NoError(t, err)
		require.NoError(t, js.DeleteKeyValue(t.Context(), "b"))
		b, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
		require.NoError(t, err)
		mustPut(t, b, "new", "1")
		mustPut(t, b, "new", "2")
		refresh(t, r)
		require.Equal(t, stateOf(t, b, ">"), stateOf(t, r, ">"))
		_, open := <-w.Updates()
		require.False(t, open)
	})
}

// Messages that the copy cannot hold neither stop it, nor start new copies, nor hide a removal.
func TestReplicaSkipsWhatItCannotHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newBucket(t, jetstream.KeyValueConfig{History: 3})
		js := connectTo(t, s)
		r := openReplica(t, kv.New(), js)
		mustPut(t, b, "purged", "v")
		mustPut(t, b, "removed", "v")
		for _, m := range []*nats.Msg{
			{Subject: "$KV.b.a.*"},
			{Subject: "$KV.b.purged", Header: nats.Header{"KV-Operation": {"PURGE"}}}, // without a rollup
			{Subject: "$KV.b.status", Header: nats.Header{"Status": {"100"}}},         // like a heartbeat
		} {
			require.NoError(t, js.Conn().PublishMsg(m))
		}
		mustPut(t, b, "k", "v") // on another connection, so the first check races with those messages
		refresh(t, r)
		synctest.Wait()
		require.NoError(t, streamOf(t, js).Purge(t.Context(), jetstream.WithPurgeSubject("$KV.b.removed")))
		refresh(t, r)
		for key, want := range map[string]string{"k": "v", "status": "", "purged": "none", "removed": "none"} {
			require.Equal(t, want, valueOf(t, r, key), key)
		}
		require.EqualValues(t, 1, r.State().Copies)
	})
}

// The stream retains what a purge without a rollup removes from the copy. That must not offset a
// removal in the counts.
func TestReplicaFindsARemovalBesideAPurgeWithoutRollup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newBucket(t, jetstream.KeyValueConfig{History: 3})
		js := connectTo(t, s)
		mustPut(t, b, "purged", "v")
		mustPut(t, b, "removed", "v")
		r := openReplica(t, kv.New(), js)
		refresh(t, r)
		_, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.b.purged", Header: nats.Header{"KV-Operation": {"PURGE"}}})
		require.NoError(t, err)
		require.NoError(t, streamOf(t, js).Purge(t.Context(), jetstream.WithPurgeSubject("$KV.b.removed")))
		refresh(t, r)
		require.Equal(t, "none", valueOf(t, r, "removed"))
		require.EqualValues(t, 1, r.State().Copies)
	})
}

// No reply exceeds max_payload: not for many keys, the largest value, or many deleted revisions.
func TestReplicaKeepsTheLinkOfALeafNode(t *testing.T) {
	t.Parallel()
	const maxPayload = 16 << 10
	network := startLeafNetwork(t, maxPayload)
	link := network.linkID(t)
	b, err := network.hub.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	require.NoError(t, err)
	mustPut(t, b, "a.first", "v")
	fillKeys(t, network.hub, "a.many.", 5000)
	large := string(bytes.Repeat([]byte("x"), maxPayload))
	mustPut(t, b, "a.large", large)
	db := kv.New()
	for name, opts := range map[string][]natskv.ReplicaOption{"full": nil, "partial": {natskv.OnlyKeys("a.>")}} {
		opts = append(opts, natskv.LocalName(name))
		r := openReplica(t, db, network.edge, opts...)
		refresh(t, r)
		require.NoError(t, r.Close())
	}
	require.NoError(t, streamOf(t, network.hub).Purge(t.Context(), jetstream.WithPurgeSubject("$KV.b.a.many.*")))
	for name, opts := range map[string][]natskv.ReplicaOption{"full": nil, "partial": {natskv.OnlyKeys("a.>")}} {
		r := openReplica(t, db, network.edge, append(opts, natskv.LocalName(name))...)
		refresh(t, r)
		require.Equal(t, "none", valueOf(t, r, "a.many.1"))
		require.Equal(t, large, valueOf(t, r, "a.large"))
		require.Zero(t, r.State().Copies)
		if err := r.Delete(t.Context(), "a.first"); err != nil { // through the domain
			require.ErrorIs(t, err, natskv.ErrNotFollowed, "on a busy machine the copy may be late")
			refresh(t, r)
		}
		require.Equal(t, "none", valueOf(t, r, "a.first"))
	}
	require.Equal(t, link, network.linkID(t))
}
