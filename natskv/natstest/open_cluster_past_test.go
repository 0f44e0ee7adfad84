package natstest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/pastmodel"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvundo"
	"github.com/revkv/kv/natskv"
)

// TestClusterPastModel checks that reads of the past are true or refused on a cluster.
func TestClusterPastModel(t *testing.T) {
	const evictionLag = 23 * time.Second
	places := map[string]pastmodel.Place{
		"same process":     {Open: pastOfSameProcess, EvictionLag: evictionLag},
		"new process":      {Open: pastOfNewProcess, EvictionLag: evictionLag},
		"moved out":        {Open: pastMovedOut, EvictionLag: evictionLag},
		"moved in":         {Open: pastMovedIn},
		"moved in and out": {Open: pastMovedInAndOut},
		"served":           {Open: pastServed, EvictionLag: evictionLag},
	}
	const quick = 40
	histories := testsize.Pick[uint64](quick, 1000)
	if testing.Short() { // as with the race detector, under which the full size takes too long
		histories = quick
	}
	for name, place := range places {
		t.Run(name, func(t *testing.T) { pastmodel.Run(t, place, histories) })
	}
}

// The guard of a Create proves that the key had no value, whatever the missing revisions were.
// This needs a NATS server, which delivers the guard with the message.
func TestClusterUndoesCreateDespiteMissingRevisions(t *testing.T) {
	ctx := t.Context()
	js := connect(t)
	b, err := openPastCluster(t, js).CreateBucket(ctx, kv.Config{Bucket: "b", History: 5})
	require.NoError(t, err)
	for _, key := range []string{"purged", "overridden"} {
		_, err = b.PutString(ctx, key, "lost")
		require.NoError(t, err)
	}
	_, err = b.Purge(ctx, "purged")
	require.NoError(t, err)
	override, err := b.PutString(ctx, "overridden", "temporary", kv.KeyTTL(time.Hour))
	require.NoError(t, err)
	created, err := b.Create(ctx, "new", []byte("value"))
	require.NoError(t, err)

	b, err = openPastCluster(t, js).Bucket(ctx, "b")
	require.NoError(t, err)
	_, err = b.Undo(ctx, "overridden", override)
	require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	_, err = b.Undo(ctx, "new", created)
	require.NoError(t, err)
	_, err = b.Get(ctx, "new")
	require.ErrorIs(t, err, kv.ErrKeyNotFound)
}

// pastCluster starts an in-process server. Each call of open is like a new process that uses it.
func pastCluster(t *testing.T) (open func() *kv.DB) {
	storage := kv.New()
	t.Cleanup(func() { require.NoError(t, storage.Close()) })
	nc, err := natskv.Connect(storage)
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	return func() *kv.DB { return openPastCluster(t, jetStream(t, nc)) }
}

func openPastCluster(t *testing.T, js jetstream.JetStream, opts ...natskv.ClusterOption) *kv.DB {
	db, err := natskv.OpenCluster(t.Context(), js, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func pastOfSameProcess(t *testing.T) (*kv.DB, pastmodel.Handover) {
	db := pastCluster(t)()
	return db, func(*kv.Bucket) *kv.DB { return db }
}

func pastOfNewProcess(t *testing.T) (*kv.DB, pastmodel.Handover) {
	open := pastCluster(t)
	db := open()
	return db, func(*kv.Bucket) *kv.DB {
		require.NoError(t, db.Close())
		return open()
	}
}

func pastMovedOut(t *testing.T) (*kv.DB, pastmodel.Handover) {
	return pastCluster(t)(), func(b *kv.Bucket) *kv.DB {
		target := kv.New()
		require.NoError(t, natskv.Move(t.Context(), target, b))
		return target
	}
}

func pastMovedIn(t *testing.T) (*kv.DB, pastmodel.Handover) {
	source := kv.New()
	return source, func(b *kv.Bucket) *kv.DB {
		// A server counts more bytes for the same revisions. Without a limit, the configuration no
		// longer shows that the bucket has evicted.
		config := b.Config()
		config.MaxBytes, config.Evict = -1, false
		_, err := source.UpdateBucket(t.Context(), config)
		require.NoError(t, err)
		open := pastCluster(t)
		require.NoError(t, natskv.Move(t.Context(), open(), b))
		return open()
	}
}

func pastMovedInAndOut(t *testing.T) (*kv.DB, pastmodel.Handover) {
	source, moveIn := pastMovedIn(t)
	return source, func(b *kv.Bucket) *kv.DB {
		moved, err := moveIn(b).Bucket(t.Context(), b.Name())
		require.NoError(t, err)
		target := kv.New()
		moveTo(t, target, moved)
		return target
	}
}

// pastServed writes to a local database, and asks a client of it.
func pastServed(t *testing.T) (*kv.DB, pastmodel.Handover) {
	served := kv.New()
	return served, func(*kv.Bucket) *kv.DB { return openPastCluster(t, serve(t, served), natskv.UpgradeBuckets()) }
}

// A value is not the first of its key only because the write that removed its history has expired.
func TestServedDirectoryTakesNoOverwriteForANewKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, open := t.Context(), pastCluster(t)
		b, err := open().CreateBucket(ctx, kv.Config{Bucket: "b", History: 5})
		require.NoError(t, err)
		_, err = b.PutString(ctx, "k", "permanent")
		require.NoError(t, err)
		good, err := b.PutString(ctx, "other", "")
		require.NoError(t, err)
		_, err = b.PutString(ctx, "k", "temporary", kv.KeyTTL(time.Minute))
		require.NoError(t, err)
		_, err = b.PutString(ctx, "k", "last")
		require.NoError(t, err)
		time.Sleep(2 * time.Minute)

		b, err = open().Bucket(ctx, "b")
		require.NoError(t, err)
		_, err = b.ChangesSince(ctx, ">", good)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	})
}

// The server removes the expired value of a moved history, and a new process has not seen that.
func TestMovedHistoryDoesNotReviveTheValueBeforeAnExpiredOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, open := t.Context(), pastCluster(t)
		source, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "b", History: 5})
		require.NoError(t, err)
		_, err = source.Apply(ctx, kv.PutOp("token", []byte("permanent")))
		require.NoError(t, err)
		phasedOut, err := source.PutString(ctx, "token", "phased out", kv.KeyTTL(time.Minute))
		require.NoError(t, err)
		_, err = source.Delete(ctx, "token")
		require.NoError(t, err)
		require.NoError(t, natskv.Move(ctx, open(), source))
		time.Sleep(time.Hour)

		b, err := open().Bucket(ctx, "b")
		require.NoError(t, err)
		_, err = b.GetAt(ctx, "token", phasedOut)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	})
}

func TestRollbackThroughAServerNamesAKeyWhoseWriteByTheJobIsGone(t *testing.T) {
	job := kv.Headers(map[string][]string{"Job": {"41"}})
	for name, c := range map[string]struct {
		place  func(*testing.T) (*kv.DB, pastmodel.Handover)
		config kv.Config
		ofJob  []kv.PutOption
	}{
		"trimmed":                 {pastOfSameProcess, kv.Config{}, nil},
		"own TTL":                 {pastOfSameProcess, kv.Config{History: 9}, []kv.PutOption{kv.KeyTTL(time.Minute)}},
		"TTL of the bucket":       {pastOfSameProcess, kv.Config{History: 9, TTL: time.Minute}, nil},
		"new process, own TTL":    {pastOfNewProcess, kv.Config{History: 9}, []kv.PutOption{kv.KeyTTL(time.Minute)}},
		"new process, bucket TTL": {pastOfNewProcess, kv.Config{History: 9, TTL: time.Minute}, nil},
		"served, own TTL":         {pastServed, kv.Config{History: 9}, []kv.PutOption{kv.KeyTTL(time.Minute)}},
		"served, bucket TTL":      {pastServed, kv.Config{History: 9, TTL: time.Minute}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				db, handOver := c.place(t)
				c.config.Bucket = "b"
				b, err := db.CreateBucket(ctx, c.config)
				require.NoError(t, err)
				put := func(key string, opts ...kv.PutOption) {
					_, err := b.PutString(ctx, key, "value", opts...)
					require.NoError(t, err)
				}
				put("heartbeat")
				put("order", append(c.ofJob, job)...)
				time.Sleep(40 * time.Second)
				put("order")
				put("report", job)
				put("heartbeat")
				time.Sleep(40 * time.Second)

				b, err = handOver(b).Bucket(ctx, "b")
				require.NoError(t, err)
				plan, err := kvundo.NewPlan(ctx, b, kvundo.Options{Since: kvundo.Revision(0), By: []kvundo.Writer{{Name: "Job", Value: "41"}}})
				require.NoError(t, err)
				require.Contains(t, plan.Keys, kvundo.Verdict{Key: "order", LeftAlone: kvundo.UnknownWrites})
			})
		})
	}
}
