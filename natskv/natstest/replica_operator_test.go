package natstest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// logTo returns the option that logs to a buffer, which can be read after Close.
func logTo(text *bytes.Buffer) natskv.ReplicaOption {
	return natskv.LogReplica(slog.New(slog.NewTextHandler(text, nil)))
}

func TestReplicaBoundsStaleness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bound = 3 * time.Second
		s := start(t, t.TempDir())
		js, dir := connectTo(t, s), t.TempDir()
		b := createStream(t, js, jetstream.StreamConfig{MaxMsgsPerSubject: 1, MaxConsumers: 1})
		mustPut(t, b, "k", "old")
		reopen := func(db *kv.DB, edge jetstream.JetStream) (*kv.DB, *natskv.Replica) {
			if db != nil {
				require.NoError(t, db.Close())
			}
			db, err := kv.Open(dir)
			require.NoError(t, err)
			return db, openReplica(t, db, edge, natskv.MaxStaleness(bound))
		}
		edge := distantClient(t, s)
		db, r := reopen(nil, edge)
		refresh(t, r)
		for range 100 {
			time.Sleep(300 * time.Millisecond)
			require.False(t, r.State().Stale, "a quiet bucket is confirmed in time")
		}

		edge.Conn().Close()
		synctest.Wait()
		current := r.State().Current
		db, r = reopen(db, edge)
		require.True(t, current.Equal(r.State().Current), "the age survives a restart")
		require.Equal(t, "old", valueOf(t, r, "k"))
		time.Sleep(bound)
		require.True(t, r.State().Stale)
		_, err := r.Get(t.Context(), "k")
		require.ErrorIs(t, err, natskv.ErrStale)
		require.ErrorIs(t, err, nats.ErrConnectionClosed)
		_, err = r.Keys(t.Context())
		require.ErrorIs(t, err, natskv.ErrStale)

		time.Sleep(time.Minute) // the server removes the consumer, and another client takes its place
		_, err = js.CreateConsumer(t.Context(), "KV_b", jetstream.ConsumerConfig{Durable: "other"})
		require.NoError(t, err)
		mustPut(t, b, "k", "new")
		db, r = reopen(db, js)
		require.Equal(t, "new", valueOf(t, r, "k"), "the server answers")
		require.Equal(t, "none", valueOf(t, r, "missing"))
		require.NoError(t, db.Close())
	})
}

func TestReplicaStartsOffline(t *testing.T) {
	t.Parallel()
	s, b := newBucket(t, jetstream.KeyValueConfig{})
	mustPut(t, b, "k", "v")
	var l line
	l.to(s)
	js := l.connect(t)
	_, err := natskv.OpenReplica(t.Context(), kv.New(), js, "b", natskv.MaxStaleness(0))
	require.ErrorIs(t, err, kv.ErrInvalidOption)
	l.to(nil)
	eventually(t, "disconnected", js.Conn().IsReconnecting)
	r := openReplica(t, kv.New(), js, natskv.StartOffline())
	_, err = r.Get(t.Context(), "k")
	require.ErrorIs(t, err, natskv.ErrNotCopied)
	require.NotErrorIs(t, err, jetstream.ErrKeyNotFound)
	l.to(s)
	refresh(t, r)
	require.Equal(t, "v", valueOf(t, r, "k"))
}

func TestReplicasOfTwoClustersShareADatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), kv.New()
		for _, name := range []string{"east", "west"} {
			s, b := newBucket(t, jetstream.KeyValueConfig{})
			js := connectTo(t, s)
			mustPut(t, b, "k", name)
			r := openReplica(t, db, js, natskv.LocalName(name))
			w, err := r.WatchAll(ctx)
			require.NoError(t, err)
			require.Equal(t, "b", (<-w.Updates()).Bucket())
			e, err := r.Get(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, name, string(e.Value()))
			require.Equal(t, "b", e.Bucket())
			status, err := r.Status(ctx)
			require.NoError(t, err)
			require.Equal(t, "b", status.Bucket())

			require.NoError(t, r.Close())
			_, err = natskv.OpenReplica(ctx, db, js, "other", natskv.LocalName(name))
			require.ErrorIs(t, err, kv.ErrBucketExists)
			_, err = natskv.OpenReplica(ctx, db, js, "b", natskv.LocalName("a b"))
			require.ErrorIs(t, err, jetstream.ErrInvalidBucketName)
			_, err = natskv.OpenReplica(ctx, db, js, "missing", natskv.StartOffline())
			require.ErrorIs(t, err, jetstream.ErrBucketNotFound, "the server is reachable")
		}
		names, err := db.BucketNames(ctx)
		require.NoError(t, err)
		require.Equal(t, []string{"east", "west"}, names)
	})
}

func TestReplicaLogsTheRealCauseOnce(t *testing.T) {
	t.Parallel()
	deny := func(name, subject string) *server.User {
		return &server.User{Username: name, Password: "p", Permissions: &server.Permissions{
			Publish: &server.SubjectPermission{Deny: []string{subject}},
		}}
	}
	s := startWith(t, &server.Options{JetStream: true, Users: []*server.User{
		{Username: "admin", Password: "p"},
		deny("info", "$JS.API.STREAM.INFO.>"), deny("create", "$JS.API.CONSUMER.CREATE.>"),
	}})
	as := func(user string) jetstream.JetStream { return distantClient(t, s, nats.UserInfo(user, "p")) }
	admin := as("admin")
	createStream(t, admin, jetstream.StreamConfig{MaxMsgsPerSubject: 1, MaxConsumers: 1})
	_, err := admin.CreateConsumer(t.Context(), "KV_b", jetstream.ConsumerConfig{Durable: "other"})
	require.NoError(t, err)

	_, err = natskv.OpenReplica(t.Context(), kv.New(), as("info"), "b")
	require.ErrorIs(t, err, nats.ErrPermissionViolation)
	for user, cause := range map[string]string{"admin": "maximum consumers", "create": "Permissions Violation"} {
		var log bytes.Buffer
		js := as(user)
		r := openReplica(t, kv.New(), js, logTo(&log))
		eventually(t, "several attempts", func() bool {
			return js.Conn().Stats().OutMsgs > 10 && strings.Contains(r.State().Reason, cause)
		})
		require.NoError(t, r.Close())
		require.Equal(t, 1, strings.Count(log.String(), cause), log.String())
	}
}

func TestReplicaCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newBucket(t, jetstream.KeyValueConfig{})
		js := connectTo(t, s)
		var log bytes.Buffer
		r := openReplica(t, kv.New(), js, logTo(&log))
		refresh(t, r)
		require.NoError(t, r.Origin().(io.Closer).Close())
		putAndGet(t, r, "k", "v")
		require.NoError(t, r.Close())
		require.NotContains(t, log.String(), "WARN")
		require.False(t, r.State().Connected)
		require.Zero(t, r.State().Interruptions)

		r = openReplica(t, kv.New(), js)
		refresh(t, r)
		js.Conn().Close()
		began := time.Now()
		require.ErrorIs(t, r.Refresh(t.Context()), nats.ErrConnectionClosed)
		require.Zero(t, time.Since(began))
		require.ErrorIs(t, errOf(r.Get(t.Context(), "k")), natskv.ErrStale)
	})
}

// The consumer of a broken connection is deleted, so that its successor fits into a limit of one.
func TestReplicaDeletesAbandonedConsumers(t *testing.T) {
	synctest.Test(t, testReplicaDeletesAbandonedConsumers)
}

func testReplicaDeletesAbandonedConsumers(t *testing.T) {
	s := start(t, t.TempDir())
	js := connectTo(t, s)
	createStream(t, js, jetstream.StreamConfig{MaxMsgsPerSubject: 1, MaxConsumers: 1})
	var l line
	l.to(s)
	r := openReplica(t, kv.New(), l.connect(t))
	refresh(t, r)
	for info := range streamOf(t, js).ListConsumers(t.Context()).Info() {
		_, err := js.Conn().SubscribeSync(info.Config.DeliverSubject) // as a half-open connection would
		require.NoError(t, err)
	}
	require.NoError(t, js.Conn().Flush())
	l.to(nil)
	l.to(s)
	refresh(t, r)
	putAndGet(t, r, "k", "v")
}

func TestReplicaRepairsACorruptValue(t *testing.T) {
	reads := map[string]func(*testing.T, *natskv.Replica){
		"get": func(t *testing.T, r *natskv.Replica) { require.Equal(t, "VALUE050", valueOf(t, r, "k50")) },
		"watch": func(t *testing.T, r *natskv.Replica) {
			require.Equal(t, 100, strings.Count(stateOf(t, r, ">"), "VALUE"))
		},
	}
	for name, read := range reads {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, b := newBucket(t, jetstream.KeyValueConfig{})
				js, dir := connectTo(t, s), t.TempDir()
				for i := range 100 {
					mustPut(t, b, fmt.Sprint("k", i), fmt.Sprintf("VALUE%03d", i))
				}
				db, err := kv.Open(dir)
				require.NoError(t, err)
				refresh(t, openReplica(t, db, js))
				require.NoError(t, db.Close())
				segments, err := filepath.Glob(filepath.Join(dir, "*", "*.seg"))
				require.NoError(t, err)
				for _, file := range segments {
					data, err := os.ReadFile(file)
					require.NoError(t, err)
					require.NoError(t, os.WriteFile(file, bytes.Replace(data, []byte("VALUE050"), []byte("XALUE050"), 1), 0o600))
				}

				db, err = kv.Open(dir)
				require.NoError(t, err)
				defer db.Close()
				var l line
				l.to(s)
				r := openReplica(t, db, l.connect(t))
				read(t, r)
				refresh(t, r)
				require.EqualValues(t, 1, r.State().Copies)
				l.to(nil)
				read(t, r)
			})
		})
	}
}

// mirrorOf creates the bucket b as a mirror of the bucket "origin", which it returns.
func mirrorOf(t *testing.T, js jetstream.JetStream, transforms ...jetstream.SubjectTransformConfig) jetstream.KeyValue {
	origin, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "origin"})
	require.NoError(t, err)
	_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{
		Bucket: "b", Mirror: &jetstream.StreamSource{Name: "origin", SubjectTransforms: transforms},
	})
	require.NoError(t, err)
	return origin
}

func TestReplicaOfAMirror(t *testing.T) {
	rename := jetstream.SubjectTransformConfig{Source: "$KV.origin.>", Destination: "$KV.b.>"}
	for name, transforms := range map[string][]jetstream.SubjectTransformConfig{"plain": nil, "renamed": {rename}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js := connect(t)
				mustPut(t, mirrorOf(t, js, transforms...), "a.first", "v")
				for _, opts := range [][]natskv.ReplicaOption{nil, {natskv.OnlyKeys("a.*")}} {
					r := openReplica(t, kv.New(), js, opts...)
					refresh(t, r)
					eventually(t, "the mirror has the key", func() bool { return valueOf(t, r, "a.first") == "v" })
					for i := range 30 { // the mirror gets each write after its acknowledgement
						putAndGet(t, r, "a.k", fmt.Sprint(i))
						require.NoError(t, r.Delete(t.Context(), "a.k"))
						require.Equal(t, "none", valueOf(t, r, "a.k"))
					}
					require.EqualValues(t, 1, r.State().Copies)
				}
			})
		})
	}
	t.Run("other keys", func(t *testing.T) {
		t.Parallel()
		js := connect(t)
		mirrorOf(t, js, jetstream.SubjectTransformConfig{Source: "$KV.origin.>", Destination: "$KV.b.prefix.>"})
		_, err := natskv.OpenReplica(t.Context(), kv.New(), js, "b")
		require.ErrorAs(t, err, new(*natskv.UnsupportedError))
		require.ErrorContains(t, err, "changes keys")
	})
}

// While the feed gets nothing, a write returns at its deadline and says that it was written.
func TestReplicaWriteEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newBucket(t, jetstream.KeyValueConfig{})
		js := connectTo(t, s)
		r := openReplica(t, kv.New(), distantClient(t, s))
		refresh(t, r)
		stream := streamOf(t, js)
		for name := range stream.ConsumerNames(t.Context()).Name() {
			require.NoError(t, stream.DeleteConsumer(t.Context(), name))
		}
		for _, timeout := range []time.Duration{300 * time.Millisecond, time.Second} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			began := time.Now()
			_, err := r.PutString(ctx, "k", "v")
			cancel()
			require.Equal(t, timeout, time.Since(began))
			require.ErrorIs(t, err, natskv.ErrNotFollowed)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		require.Equal(t, "v", valueOf(t, b, "k"))
	})
}

// A watcher or a listing on the server does not run ahead of Get in the copy.
func TestReplicaReadsAreMonotonic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := newBucket(t, jetstream.KeyValueConfig{})
		js := connectTo(t, s)
		r := openReplica(t, kv.New(), js, natskv.OnlyKeys("a.*"))
		refresh(t, r)
		loseConsumer := func() {
			stream := streamOf(t, js)
			for info := range stream.ListConsumers(t.Context()).Info() {
				if strings.HasPrefix(info.Name, "replica-") {
					_ = stream.DeleteConsumer(t.Context(), info.Name) // a temporary one may be gone
				}
			}
		}
		w, err := r.WatchAll(t.Context(), jetstream.UpdatesOnly())
		require.NoError(t, err)
		loseConsumer()
		mustPut(t, b, "a.watched", "v")
		requireDelivery(t, w, "v")
		require.Equal(t, "v", valueOf(t, r, "a.watched"))
		require.NoError(t, w.Stop())

		loseConsumer()
		mustPut(t, b, "a.listed", "v")
		lister, err := r.ListKeys(t.Context())
		require.NoError(t, err)
		listed := 0
		for key := range lister.Keys() {
			require.Equal(t, "v", valueOf(t, r, key))
			listed++
		}
		require.Equal(t, 2, listed)
	})
}
