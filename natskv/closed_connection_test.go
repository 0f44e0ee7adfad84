package natskv_test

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
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/typed"
)

// onCluster runs a test in a bubble for each kind of cache, and each way to close the connection.
func onCluster(t *testing.T, test func(t *testing.T, db *kv.DB, b *kv.Bucket, disconnect func())) {
	for _, variant := range []string{"close", "drain", "server stops", "cache on disk"} {
		t.Run(variant, func(t *testing.T) {
			var opts []natskv.ClusterOption
			if variant == "cache on disk" {
				opts = append(opts, natskv.ClusterCache(t.TempDir()))
			}
			synctest.Test(t, func(t *testing.T) {
				server := kv.New()
				nc := natskvtest.Connect(t, server, nats.MaxReconnects(2))
				db := opened(natskv.OpenCluster(t.Context(), opened(jetstream.New(nc)), opts...))
				defer db.Close()
				b := opened(db.CreateBucket(t.Context(), kv.Config{Bucket: "b", LimitMarkerTTL: time.Hour}))
				test(t, db, b, func() {
					switch variant {
					case "drain":
						require.NoError(t, nc.Drain())
					case "server stops":
						require.NoError(t, server.Close())
					default:
						nc.Close()
					}
					time.Sleep(time.Minute)
					require.True(t, nc.IsClosed())
				})
			})
		})
	}
}

func requireConnectionClosed(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, nats.ErrConnectionClosed)
	require.ErrorIs(t, err, kv.ErrClosed)
	require.ErrorContains(t, err, `bucket "b": `)
}

func TestClosedConnectionStopsWaitingFollowers(t *testing.T) {
	onCluster(t, func(t *testing.T, _ *kv.DB, b *kv.Bucket, disconnect func()) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		w := opened(b.Watch(ctx, ">", kv.UpdatesOnly()))
		stopped := make(chan error, 2)
		go func() { stopped <- b.Copy(">", nil, nil).Keep(ctx) }()
		go func() {
			_, err := w.Next(ctx)
			stopped <- err
		}()
		synctest.Wait()
		disconnect()
		requireConnectionClosed(t, <-stopped)
		requireConnectionClosed(t, <-stopped)
		<-w.Done()
	})
}

func TestWatchersDeliverTheCacheOfAClosedConnection(t *testing.T) {
	onCluster(t, func(t *testing.T, _ *kv.DB, b *kv.Bucket, disconnect func()) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		watchers := []*kv.Watcher{opened(b.Watch(ctx, ">")), opened(b.Watch(ctx, ">", kv.EveryRevision(10)))}
		opened(b.PutString(ctx, "a", "1"))
		opened(b.PutString(ctx, "b", "2"))
		disconnect()

		for _, w := range watchers {
			var keys []string
			for e, err := range w.Events(ctx) {
				if err != nil {
					requireConnectionClosed(t, err)
				} else if !e.CaughtUp {
					keys = append(keys, e.Key)
				}
			}
			require.Equal(t, []string{"a", "b"}, keys)
		}
	})
}

func TestClosedConnectionStopsACopyWithFreshReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, nc := t.Context(), natskvtest.Connect(t, kv.New())
		db := opened(natskv.OpenCluster(ctx, opened(jetstream.New(nc)), natskv.FreshReads()))
		defer db.Close()
		b := opened(db.CreateBucket(ctx, kv.Config{Bucket: "b"}))
		stopped := make(chan error, 1)
		go func() { stopped <- b.Copy(">", nil, nil).Keep(ctx) }()
		time.Sleep(time.Second)
		nc.Close()
		err := <-stopped
		require.ErrorIs(t, err, nats.ErrConnectionClosed)
		require.ErrorIs(t, err, kv.ErrClosed)
	})
}

func TestReadsFailOnAClosedConnection(t *testing.T) {
	onCluster(t, func(t *testing.T, db *kv.DB, b *kv.Bucket, disconnect func()) {
		ctx, numbers := t.Context(), typed.New[int](b)
		revision := opened(numbers.Put(ctx, "k", 1))
		filled, view := numbers.Map(">"), b.Copy(">", nil, nil)
		opened(filled.All(ctx))
		require.NoError(t, view.Update(ctx))
		adapted := opened(natskv.New(db).KeyValue(ctx, "b"))
		disconnect()

		requireConnectionClosed(t, errorOf(b.Get(ctx, "k")))
		requireConnectionClosed(t, errorOf(b.GetRevision(ctx, "k", revision)))
		requireConnectionClosed(t, errorOf(b.GetAt(ctx, "k", revision)))
		requireConnectionClosed(t, errorOf(b.History(ctx, "k")))
		requireConnectionClosed(t, errorOf(b.Watch(ctx, ">")))
		for _, err := range b.Keys(ctx, ">") {
			requireConnectionClosed(t, err)
		}
		require.ErrorIs(t, errorOf(adapted.Get(ctx, "k")), nats.ErrConnectionClosed)
		require.False(t, view.IsCurrent())
		requireConnectionClosed(t, view.Update(ctx))
		for _, m := range []*typed.Map[int]{filled, numbers.Map(">")} {
			_, _, err := m.Get(ctx, "k")
			requireConnectionClosed(t, err)
			_, _, err = m.LastGood(ctx, "k")
			requireConnectionClosed(t, err)
			requireConnectionClosed(t, errorOf(m.All(ctx)))
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

func TestReadsContinueWhileTheClientReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, link := t.Context(), natskvtest.NewLink(t, nil)
		db := opened(natskv.OpenCluster(ctx, link.JetStream()))
		defer db.Close()
		numbers := typed.New[int](opened(db.CreateBucket(ctx, kv.Config{Bucket: "b"})))
		opened(numbers.Put(ctx, "k", 1))
		r := opened(natskv.OpenReplica(ctx, kv.New(), link.JetStream(), "b"))
		defer r.Close()
		require.NoError(t, r.Refresh(ctx))
		link.LoseResponses()
		time.Sleep(10 * time.Minute)

		require.True(t, link.JetStream().Conn().IsReconnecting())
		require.Equal(t, 1, opened(numbers.Get(ctx, "k")).Value)
		opened(numbers.Map(">").All(ctx))
		require.Equal(t, "1", string(opened(r.Get(ctx, "k")).Value()))
		link.Restore()
	})
}

// A database on a cluster can itself be served to NATS clients.
func TestClientsOfADatabaseWithAClosedConnection(t *testing.T) {
	onCluster(t, func(t *testing.T, db *kv.DB, b *kv.Bucket, disconnect func()) {
		const keys = 300 // more than the channel of a watcher holds
		ctx := t.Context()
		w := opened(opened(natskv.New(db).KeyValue(ctx, "b")).WatchAll(ctx, jetstream.UpdatesOnly()))
		for i := range keys {
			opened(b.PutString(ctx, fmt.Sprint(i), "v"))
		}
		js := opened(jetstream.New(natskvtest.Connect(t, db)))
		served := opened(js.KeyValue(ctx, "b"))
		consumer := opened(js.CreateConsumer(ctx, "KV_b", jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy, MemoryStorage: true}))
		opened(consumer.Next()) // an unacknowledged message must not keep the consumer busy
		disconnect()

		delivered := 0
		for range w.Updates() {
			delivered++
		}
		require.GreaterOrEqual(t, delivered, cap(w.Updates()), "a watcher that has lagged further would have to read again")
		require.Error(t, errorOf(served.Get(ctx, "0")))
	})
}

func TestReplicaFailsOnAClosedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, nc := t.Context(), natskvtest.Connect(t, kv.New())
		js := opened(jetstream.New(nc))
		opened(opened(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "b"})).PutString(ctx, "k", "v"))
		db := kv.New()
		defer db.Close()
		r := opened(natskv.OpenReplica(ctx, db, js, "b"))
		require.NoError(t, r.Refresh(ctx))
		w := opened(r.WatchAll(ctx, jetstream.UpdatesOnly()))
		nc.Close()
		time.Sleep(time.Minute)

		require.False(t, r.State().Connected)
		require.Equal(t, nats.ErrConnectionClosed.Error(), r.State().Reason)
		require.True(t, r.State().Stale)
		for _, err := range []error{errorOf(r.Get(ctx, "k")), errorOf(r.Keys(ctx)), errorOf(r.History(ctx, "k")), errorOf(r.WatchAll(ctx))} {
			require.ErrorIs(t, err, natskv.ErrStale)
			require.ErrorIs(t, err, nats.ErrConnectionClosed)
		}
		require.NoError(t, opened(db.Bucket(ctx, "b")).Copy(">", nil, nil).Update(ctx))
		select {
		case _, open := <-w.Updates():
			require.False(t, open)
		default:
			t.Error("the watcher waits for changes that cannot arrive")
		}
	})
}
