package natstest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// serve returns a client of a server of natskv for a database.
func serve(t *testing.T, db *kv.DB) jetstream.JetStream {
	nc, err := natskv.Connect(db)
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	return jetStream(t, nc)
}

func bucketIn(t *testing.T, db *kv.DB) *kv.Bucket {
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	return b
}

func putAll(t *testing.T, b *kv.Bucket, keys ...string) (last uint64) {
	for _, key := range keys {
		var err error
		last, err = b.PutString(t.Context(), key, "value of "+key)
		require.NoError(t, err)
	}
	return last
}

// replicate brings the replica of a bucket in db up to date, and closes it.
func replicate(t *testing.T, db *kv.DB, js jetstream.JetStream, name string) {
	r, err := natskv.OpenReplica(t.Context(), db, js, name)
	require.NoError(t, err)
	require.NoError(t, r.Refresh(t.Context()))
	require.NoError(t, r.Close())
}

// servedReaders are the ways in which a process reads the past of the bucket B on a server.
var servedReaders = map[string]func(*testing.T, jetstream.JetStream) *kv.Bucket{
	"database": func(t *testing.T, js jetstream.JetStream) *kv.Bucket { return bucketIn(t, clusterOn(t, js)) },
	"replica": func(t *testing.T, js jetstream.JetStream) *kv.Bucket {
		db := kv.New()
		replicate(t, db, js, "B")
		return bucketIn(t, db)
	},
}

func forEachServedReader(t *testing.T, test func(t *testing.T, read func(*kv.DB) *kv.Bucket)) {
	for name, open := range servedReaders {
		t.Run(name, func(t *testing.T) {
			inServerBubble(t, func(t *testing.T) {
				test(t, func(db *kv.DB) *kv.Bucket { return open(t, serve(t, db)) })
			})
		})
	}
}

func TestServedDirectoryTellsWhichKeysWereNew(t *testing.T) {
	forEachServedReader(t, func(t *testing.T, read func(*kv.DB) *kv.Bucket) {
		db, local := localBucket(t, kv.Config{History: 3})
		before := putAll(t, local, "pulse", "job.old", "pulse")
		for i := range 200 { // each new key follows a revision that will be trimmed
			putAll(t, local, "pulse", fmt.Sprint("job.", i))
		}
		want, err := local.ChangesSince(t.Context(), "job.>", before)
		require.NoError(t, err)
		require.Len(t, want, 200)

		b := read(db)
		changes, err := b.ChangesSince(t.Context(), "job.>", before)
		require.NoError(t, err)
		require.Len(t, changes, len(want))
		for _, c := range changes {
			assert.Zero(t, c.Before.Revision, c.Now.Key)
		}
		_, err = b.ChangesSince(t.Context(), "pulse", before)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	})
}

// A history that was full looks complete again when one of its values has expired.
func TestServedDirectoryDoesNotTakeATrimmedKeyForNew(t *testing.T) {
	forEachServedReader(t, func(t *testing.T, read func(*kv.DB) *kv.Bucket) {
		v := []byte("v")
		db, _ := localBucket(t, kv.Config{History: 3},
			kv.PutOp("k", v), kv.PutOp("other", v), kv.PutOp("k", v), kv.PutOp("k", v, kv.KeyTTL(time.Minute)), kv.PutOp("k", v))
		time.Sleep(2 * time.Minute)
		_, err := read(db).ChangesSince(t.Context(), "k", 2)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	})
}

func TestServedDirectoryReportsKeysThatAreGone(t *testing.T) {
	forEachServedReader(t, func(t *testing.T, read func(*kv.DB) *kv.Bucket) {
		v := []byte("v")
		db, local := localBucket(t, kv.Config{History: 3}, kv.PutOp("k", v), kv.PutOp("other", v), kv.DeleteOp("k"))
		require.NoError(t, local.PurgeDeletes(t.Context(), 0))
		putAll(t, local, "k")
		b := read(db)
		for _, pattern := range []string{"k", ">"} {
			_, err := b.ChangesSince(t.Context(), pattern, 2)
			require.ErrorIs(t, err, kv.ErrHistoryTrimmed, pattern)
		}
	})
}

func TestServedDirectoryAddsNoHeaderForPlainClients(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		db, local := localBucket(t, kv.Config{History: 2})
		putAll(t, local, "busy", "busy", "busy", "new")
		js := serve(t, db)
		c, err := js.OrderedConsumer(t.Context(), "KV_B", jetstream.OrderedConsumerConfig{})
		require.NoError(t, err)
		for range 3 {
			m, err := c.Next()
			require.NoError(t, err)
			assert.Empty(t, m.Headers())
		}
		for name, open := range servedReaders {
			e, err := open(t, js).Get(t.Context(), "new")
			require.NoError(t, err)
			assert.Empty(t, e.Headers, name)
		}
	})
}

// routes take a local bucket B to another place.
var routes = map[string]func(*testing.T, *kv.DB) *kv.Bucket{
	"served":             func(t *testing.T, db *kv.DB) *kv.Bucket { return bucketIn(t, clusterOn(t, serve(t, db))) },
	"replica, restarted": func(t *testing.T, db *kv.DB) *kv.Bucket { return bucketIn(t, restartedReplica(t, db, false)) },
	"replica, promoted":  func(t *testing.T, db *kv.DB) *kv.Bucket { return bucketIn(t, restartedReplica(t, db, true)) },
	"cache, restarted":   restartedCache,
	"export":             func(t *testing.T, db *kv.DB) *kv.Bucket { return moveTo(t, kv.New(), bucketIn(t, db)) },
	"export of a client": func(t *testing.T, db *kv.DB) *kv.Bucket {
		return moveTo(t, kv.New(), bucketIn(t, clusterOn(t, serve(t, db))))
	},
	"moved": movedToServer,
	"moved to natskv": func(t *testing.T, db *kv.DB) *kv.Bucket {
		return moveTo(t, clusterOn(t, overConnection(t)), bucketIn(t, db))
	},
	"moved and back":        func(t *testing.T, db *kv.DB) *kv.Bucket { return moveTo(t, kv.New(), movedToServer(t, db)) },
	"moved, then edited":    movedAndEdited,
	"NATS backup":           func(t *testing.T, db *kv.DB) *kv.Bucket { return throughBackup(t, bucketIn(t, db)) },
	"NATS backup of a move": func(t *testing.T, db *kv.DB) *kv.Bucket { return throughBackup(t, movedToServer(t, db)) },
}

func moveTo(t *testing.T, target *kv.DB, source *kv.Bucket) *kv.Bucket {
	require.NoError(t, natskv.Move(t.Context(), target, source))
	b, err := target.Bucket(t.Context(), source.Name())
	require.NoError(t, err)
	return b
}

func movedToServer(t *testing.T, db *kv.DB) *kv.Bucket {
	return moveTo(t, clusterOn(t, connect(t)), bucketIn(t, db))
}

func movedAndEdited(t *testing.T, db *kv.DB) *kv.Bucket {
	js := connect(t)
	cluster := clusterOn(t, js)
	cfg := moveTo(t, cluster, bucketIn(t, db)).Config()
	cfg.DeleteMarkerTTL = 0
	_, err := cluster.UpdateBucket(t.Context(), cfg)
	require.NoError(t, err)
	return bucketIn(t, clusterOn(t, js))
}

func throughBackup(t *testing.T, b *kv.Bucket) *kv.Bucket {
	dir := filepath.Join(t.TempDir(), "backup")
	require.NoError(t, natskv.WriteBackup(t.Context(), b, dir))
	imported, err := natskv.ImportBackup(t.Context(), kv.New(), "", dir)
	require.NoError(t, err)
	return imported
}

func openDirectory(t *testing.T, dir string) *kv.DB {
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// restartedReplica returns a directory with a replica of a served bucket, in a process without a
// connection.
func restartedReplica(t *testing.T, served *kv.DB, promote bool) *kv.DB {
	dir := t.TempDir()
	db := openDirectory(t, dir)
	replicate(t, db, serve(t, served), "B")
	require.NoError(t, db.Close())
	db = openDirectory(t, dir)
	if !promote {
		return db
	}
	_, err := db.Promote(t.Context(), "B")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	return openDirectory(t, dir)
}

func restartedCache(t *testing.T, served *kv.DB) *kv.Bucket {
	js, cache := serve(t, served), natskv.ClusterCache(t.TempDir())
	first := clusterOn(t, js, cache)
	bucketIn(t, first)
	require.NoError(t, first.Close())
	return bucketIn(t, clusterOn(t, js, cache))
}

func onEachRoute(t *testing.T, test func(t *testing.T, arrive func(*kv.DB) *kv.Bucket)) {
	for name, route := range routes {
		t.Run(name, func(t *testing.T) {
			inServerBubble(t, func(t *testing.T) { test(t, func(db *kv.DB) *kv.Bucket { return route(t, db) }) })
		})
	}
}

// fillAndEvict writes the key "victim", and then others until that is evicted. It returns a revision
// at which the key had its value, and after which no revision is missing.
func fillAndEvict(t *testing.T, b *kv.Bucket) (before uint64) {
	value := strings.Repeat("x", 1000)
	for _, key := range []string{"victim", "a", "b", "c"} {
		revision, err := b.PutString(t.Context(), key, value)
		require.NoError(t, err)
		if key == "a" {
			before = revision
		}
	}
	return before
}

var evicting = kv.Config{Bucket: "B", History: 5, MaxBytes: 3900, Evict: true}

func stopEvicting(t *testing.T, db *kv.DB) {
	cfg := evicting
	cfg.Evict = false
	cfg.MaxBytes = -1
	_, err := db.UpdateBucket(t.Context(), cfg)
	require.NoError(t, err)
}

// requireEvictionIsKnown checks a bucket after fillAndEvict and one more write.
func requireEvictionIsKnown(t *testing.T, b *kv.Bucket, before, last uint64) {
	_, err := b.ChangesSince(t.Context(), "victim", before)
	require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	changes, err := b.ChangesSince(t.Context(), ">", last-1)
	require.NoError(t, err, "a later change can be reverted")
	require.Len(t, changes, 1)
}

func TestEvictionsAreKnownAfterEvictIsTurnedOff(t *testing.T) {
	onEachRoute(t, func(t *testing.T, arrive func(*kv.DB) *kv.Bucket) {
		db, local := localBucket(t, evicting)
		before := fillAndEvict(t, local)
		stopEvicting(t, db)
		last := putAll(t, local, "c")
		requireEvictionIsKnown(t, arrive(db), before, last)
	})
}

func TestClusterKnowsEvictionsAfterEvictIsTurnedOff(t *testing.T) {
	onEachServer(t, func(t *testing.T, js jetstream.JetStream) {
		db := clusterOn(t, js)
		b, err := db.CreateBucket(t.Context(), evicting)
		require.NoError(t, err)
		before := fillAndEvict(t, b)
		stopEvicting(t, db)
		last := putAll(t, b, "c")
		requireEvictionIsKnown(t, b, before, last)

		other := clusterOn(t, js)
		requireEvictionIsKnown(t, bucketIn(t, other), before, last)
		requireEvictionIsKnown(t, moveTo(t, kv.New(), bucketIn(t, other)), before, last)
		_, err = other.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: evicting.History})
		require.NoError(t, err, "the record is no part of the configuration")
	})
}

func TestOpenBucketSeesAPlainClientTurnEvictOff(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		js := connect(t)
		b, err := clusterOn(t, js).CreateBucket(t.Context(), evicting)
		require.NoError(t, err)
		before := fillAndEvict(t, b)
		stream, err := js.Stream(t.Context(), "KV_B")
		require.NoError(t, err)
		cfg := stream.CachedInfo().Config
		cfg.Discard = jetstream.DiscardNew
		_, err = js.UpdateStream(t.Context(), cfg)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.False(t, b.Config().Evict)
		requireEvictionIsKnown(t, b, before, putAll(t, b, "c"))
	})
}
