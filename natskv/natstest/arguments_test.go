package natstest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/reuse"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
)

func TestArgumentsArePrivateOnACluster(t *testing.T) {
	reuse.Run(t, func(t *testing.T) func() *kv.DB {
		db := natskvtest.Cluster(t)
		return func() *kv.DB { return db }
	}, reuse.Rows)
}

func TestArgumentsOfNatskvArePrivate(t *testing.T) {
	reuse.Run(t, func(*testing.T) func() *kv.DB {
		db := kv.New()
		return func() *kv.DB { return db }
	}, natskvRows)
}

var natskvRows = []reuse.Row{
	{Name: "CreateKeyValue", Call: func(e *reuse.Env) {
		b, err := natskv.New(e.DB).CreateKeyValue(e.Ctx, jetstream.KeyValueConfig{
			Bucket: e.Str("new"), Description: e.Str("about"), Metadata: map[string]string{e.Str("owner"): e.Str("shop")},
		})
		require.NoError(e.T, err)
		e.Reuse()
		e.Log(b.Bucket())
	}},
	{Name: "KeyValue", Call: func(e *reuse.Env) { useKeyValue(e, adaptedBucket(e)) }},
	{Name: "KeyValue/recreated", Call: func(e *reuse.Env) {
		useKeyValue(e, adaptedBucket(e))
		synctest.Wait()
		require.NoError(e.T, e.DB.DeleteBucket(e.Ctx, reuse.BucketName))
		recreated, err := e.DB.CreateBucket(e.Ctx, kv.Config{Bucket: reuse.BucketName})
		require.NoError(e.T, err)
		e.B = recreated
		for range 10 { // beyond the position of the watcher
			e.Log(recreated.PutString(e.Ctx, "m.again", "8"))
		}
		time.Sleep(time.Minute)
	}},
	{Name: "OpenReplica", Call: func(e *reuse.Env) {
		local := kv.New()
		r, err := natskv.OpenReplica(e.Ctx, local, servedJetStream(e), e.Str(reuse.BucketName),
			natskv.OnlyKeys(e.Str("m.*")), natskv.LocalName(e.Str("local")))
		require.NoError(e.T, err)
		e.Reuse()
		require.NoError(e.T, r.Refresh(e.Ctx))
		useKeyValue(e, r)
		e.Later(func() {
			e.Log(r.Bucket(), r.Close())
			e.Log(local.BucketNames(e.Ctx))
		})
	}},
	{Name: "OpenCluster", Call: func(e *reuse.Env) {
		js := natskvtest.JetStream(e.T)
		creator, err := natskv.OpenCluster(e.Ctx, js)
		require.NoError(e.T, err)
		e.Log(creator.CreateBucket(e.Ctx, kv.Config{Bucket: "new"}))
		require.NoError(e.T, creator.Close())

		db, err := natskv.OpenCluster(e.Ctx, js, natskv.ClusterCache(e.Str(e.T.TempDir())))
		require.NoError(e.T, err)
		e.Reuse()
		b, err := db.Bucket(e.Ctx, e.Str("new"))
		require.NoError(e.T, err)
		e.Reuse()
		e.Log(b.PutString(e.Ctx, "a", "1"))
		e.Log(db.Ping(e.Ctx))
		e.Log(db.Close())
	}},
	{Name: "faults.Each", Call: func(e *reuse.Env) {
		b := adaptedBucket(e)
		useKeyValue(e, faults.Wrap(b, faults.Each(e.Str("Put m.*"), faults.Fail(kv.ErrNotWritten))))
	}},
	{Name: "lease.Acquire", Call: func(e *reuse.Env) {
		b := natskvtest.Bucket(e.T, jetstream.KeyValueConfig{Bucket: "locks"}) // its revisions are random
		l, err := lease.Acquire(e.Ctx, b, e.Str("lock"), lease.Options{Holder: e.Str("job"), TTL: time.Minute})
		require.NoError(e.T, err)
		e.Reuse()
		time.Sleep(2 * time.Minute)
		e.Log(lease.Holder(e.Ctx, b, "lock"))
		e.Log(l.Release(e.Ctx))
		e.Log(lease.Holder(e.Ctx, b, "lock"))
	}},
}

func adaptedBucket(e *reuse.Env) jetstream.KeyValue {
	b, err := natskv.New(e.DB).KeyValue(e.Ctx, e.Str(reuse.BucketName))
	require.NoError(e.T, err)
	e.Reuse()
	return b
}

func servedJetStream(e *reuse.Env) jetstream.JetStream {
	js, err := jetstream.New(natskvtest.Connect(e.T, e.DB))
	require.NoError(e.T, err)
	return js
}

// useKeyValue writes to a bucket, and logs what a watcher receives.
func useKeyValue(e *reuse.Env, b jetstream.KeyValue) {
	w, err := b.Watch(e.Ctx, e.Str("m.*"))
	require.NoError(e.T, err)
	e.Reuse()
	newest, stopped := map[string]uint64{}, make(chan struct{})
	go func() {
		defer close(stopped)
		for entry := range w.Updates() {
			if entry != nil {
				newest[entry.Key()] = entry.Revision()
			}
		}
	}()
	e.Returned(b.Put(e.Ctx, e.Str(reuse.NewKey), e.Bytes("6")))
	e.Returned(b.Create(e.Ctx, e.Str("m.created"), e.Bytes("7")))
	e.Returned(b.Delete(e.Ctx, e.Str("m.deleted")))
	e.Later(func() {
		_ = w.Stop() // it has closed by itself if the bucket was deleted
		<-stopped
		e.Log(newest)
	})
}
