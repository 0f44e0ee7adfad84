package natstest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natsplace"
)

// TestEvictRandom is TestRandom for evicting buckets. All values have one size, and the space that
// remains beside them exceeds the overhead of all messages, so both sides are full at the same time.
func TestEvictRandom(t *testing.T) {
	const valueSize = 10_000
	open := func(t testing.TB) jetstream.KeyValueManager { return overConnection(t) }
	for i := range max(*runs/10, 1) {
		seed := *seed + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			var ops []kvtest.Op
			for _, op := range random(seed, 200) {
				switch op.Do {
				case "create-bucket", "update-bucket", "create-or-update-bucket":
					op = kvtest.Op{Do: op.Do, Bucket: op.Bucket, History: op.History, MaxBytes: 4*valueSize - 1, Evict: true}
				case "put", "create", "update":
					op.Value = strings.Repeat("v", valueSize)
				}
				ops = append(ops, op)
			}
			require.Empty(t, compare(t, open, ops))
		})
	}
}

// Deliberate differences of eviction, with the answers of a server.
const evictDifferences = `
# too-large: A message that exceeds the limit evicts everything, and then itself.
create-bucket max-bytes=1000 evict -> ok
put a x*400 -> 1
put b x*2000 -> 2
keys -> none

# purge: The marker of a purge evicts before the revisions of its key are removed.
create-bucket history=2 max-bytes=1270 evict -> ok
put a x*400 -> 1
put b x*400 -> 2
put c x*400 -> 3
purge c -> ok
keys -> b

# history: A lower limit evicts before a shorter history is trimmed.
create-bucket history=2 max-bytes=2000 evict -> ok
put a x*400 -> 1
put b x*400 -> 2
put b x*400 -> 3
update-bucket max-bytes=1000 evict -> ok
keys -> b
`

func TestEvictDifferences(t *testing.T) {
	for _, s := range parse(t, evictDifferences) {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			testOnServer(t, s)
			synctest.Test(t, func(t *testing.T) {
				require.Error(t, s.Test(natsplace.New(t, overConnection(t))), "natskv does the same as the server")
				s.Record(kvtest.NewEngine(kv.New()))
				require.NoError(t, s.Test(natsplace.New(t, overConnection(t))))
			})
		})
	}
}

// createCache creates the evicting bucket "b", which holds about 20 values of writeCache.
func createCache(t *testing.T, js jetstream.JetStream) jetstream.KeyValue {
	cfg := kv.Config{Bucket: "b", History: 2, MaxBytes: 10_000, Evict: true, Compression: true}
	_, err := js.CreateStream(t.Context(), natskv.StreamOfConfig(cfg))
	require.NoError(t, err)
	b, err := js.KeyValue(t.Context(), "b")
	require.NoError(t, err)
	return b
}

// writeCache writes n revisions of more keys than fit, and returns the last revision.
func writeCache(t *testing.T, b jetstream.KeyValue, rng *rand.Rand, n int) (last uint64) {
	for range n {
		key := fmt.Sprint([]string{"a.", "b."}[rng.IntN(2)], rng.IntN(20))
		var err error
		last, err = b.Put(t.Context(), key, make([]byte, rng.IntN(1000)))
		assert.NoError(t, err)
	}
	return last
}

// origins are the servers of an evicting bucket.
var origins = map[string]func(testing.TB) jetstream.JetStream{"server": connect, "natskv": overConnection}

// A replica follows continuous evicting writes and a lower limit, and never makes a new copy.
func TestReplicaOfEvictingBucket(t *testing.T) {
	for name, origin := range origins {
		for _, only := range []string{">", "a.>"} {
			t.Run(name+"/"+only, func(t *testing.T) {
				t.Parallel()
				followCache(t, origin(t), only)
			})
		}
	}
}

func followCache(t *testing.T, js jetstream.JetStream, only string) {
	b := createCache(t, js)
	rng := rand.New(rand.NewPCG(*seed, 0))
	writeCache(t, b, rng, 50)
	r := openReplica(t, kv.New(), js, natskv.OnlyKeys(only))
	refresh(t, r)

	writing, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for ; writing.Err() == nil; time.Sleep(time.Millisecond) {
			writeCache(t, b, rng, 3)
		}
	})
	for range 5 {
		refresh(t, r)
	}
	stop()
	writer.Wait()
	writeCache(t, b, rng, 50)
	refresh(t, r)
	require.Equal(t, stateOf(t, b, only), stateOf(t, r, only))

	lower := kv.Config{Bucket: "b", History: 2, MaxBytes: 3000, Evict: true, Compression: true}
	_, err := js.UpdateStream(t.Context(), natskv.StreamOfConfig(lower))
	require.NoError(t, err)
	refresh(t, r)
	require.Equal(t, stateOf(t, b, only), stateOf(t, r, only))
	require.EqualValues(t, 1, r.State().Copies)
}

// A watcher that keeps up gets every write and nothing for an eviction, as from a server.
func TestWatcherOfEvictingBucket(t *testing.T) {
	watched := map[string]func(*testing.T) jetstream.KeyValue{
		"server":  func(t *testing.T) jetstream.KeyValue { return createCache(t, connect(t)) },
		"Connect": func(t *testing.T) jetstream.KeyValue { return createCache(t, overConnection(t)) },
		"New": func(t *testing.T) jetstream.KeyValue {
			db := kv.New()
			createCache(t, jetStream(t, dial(t)(natskv.Connect(db))))
			b, err := natskv.New(db).KeyValue(t.Context(), "b")
			require.NoError(t, err)
			return b
		},
	}
	for name, open := range watched {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := open(t)
			w, err := b.WatchAll(t.Context(), jetstream.UpdatesOnly())
			require.NoError(t, err)
			defer w.Stop()
			rng := rand.New(rand.NewPCG(*seed, 0))
			for range 100 {
				revision := writeCache(t, b, rng, 1)
				e := <-w.Updates()
				require.Equal(t, revision, e.Revision())
				require.Equal(t, jetstream.KeyValuePut, e.Operation())
			}
		})
	}
}

// acknowledgeNext acknowledges the next message of a consumer, and returns its revision.
func acknowledgeNext(t *testing.T, c jetstream.Consumer) uint64 {
	m, err := c.Next(jetstream.FetchMaxWait(time.Minute))
	require.NoError(t, err)
	require.NoError(t, m.DoubleAck(t.Context()))
	metadata, err := m.Metadata()
	require.NoError(t, err)
	return metadata.Sequence.Stream
}

// A consumer skips evicted revisions, also those that it has delivered without an acknowledgement.
func TestConsumerOfEvictingBucket(t *testing.T) {
	for name, origin := range origins {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			js := origin(t)
			b := createCache(t, js)
			const maxPending = 5
			c, err := js.CreateConsumer(t.Context(), "KV_b", jetstream.ConsumerConfig{
				Durable: "reader", AckWait: time.Hour, MaxAckPending: maxPending,
			})
			require.NoError(t, err)
			rng := rand.New(rand.NewPCG(*seed, 0))
			writeCache(t, b, rng, maxPending)
			for range maxPending {
				_, err := c.Next(jetstream.FetchMaxWait(time.Minute))
				require.NoError(t, err)
			}

			last := writeCache(t, b, rng, 100)
			var delivered []uint64
			for revision := uint64(0); revision < last; {
				revision = acknowledgeNext(t, c)
				delivered = append(delivered, revision)
			}
			status, err := b.Status(t.Context())
			require.NoError(t, err)
			require.Len(t, delivered, int(status.Values()))
			require.IsIncreasing(t, delivered)
			info, err := c.Info(t.Context())
			require.NoError(t, err)
			require.Zero(t, info.NumPending)
			require.Zero(t, info.NumAckPending)
		})
	}
}

// Backups preserve eviction and compression in both directions, with every revision.
func TestBackupOfEvictingBucket(t *testing.T) {
	t.Parallel()
	server, another, db := connect(t), connect(t), kv.New()
	rng := rand.New(rand.NewPCG(*seed, 0))
	writeCache(t, createCache(t, server), rng, 50)
	dir := t.TempDir()
	require.NoError(t, backUp(server.Conn(), "KV_b", dir))
	imported, err := natskv.ImportBackup(t.Context(), db, "", dir)
	require.NoError(t, err)
	require.True(t, imported.Config().Evict && imported.Config().Compression)
	ours := jetStream(t, dial(t)(natskv.Connect(db)))
	require.Equal(t, contents(t, server.Conn(), "b"), contents(t, ours.Conn(), "b"))

	// The bucket now holds more than a server would, so the backup needs a higher limit.
	b, err := ours.KeyValue(t.Context(), "b")
	require.NoError(t, err)
	writeCache(t, b, rng, 50)
	dir = filepath.Join(dir, "again")
	require.NoError(t, natskv.WriteBackup(t.Context(), imported, dir))
	for _, js := range []jetstream.JetStream{another, overConnection(t)} {
		require.NoError(t, restore(js.Conn(), dir))
		restored, err := js.KeyValue(t.Context(), "b")
		require.NoError(t, err)
		require.Equal(t, stateOf(t, b, ">"), stateOf(t, restored, ">"))
		stream, err := js.Stream(t.Context(), "KV_b")
		require.NoError(t, err)
		require.Equal(t, jetstream.DiscardOld, stream.CachedInfo().Config.Discard)
		require.Equal(t, jetstream.S2Compression, stream.CachedInfo().Config.Compression)
	}
}

// After a restart, a durable consumer continues after its acknowledgements, although revisions
// were evicted while it was away.
func TestDurableConsumerResumesAfterEviction(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := func() (jetstream.JetStream, func()) {
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		nc := dial(t)(natskv.Connect(db))
		return jetStream(t, nc), func() {
			nc.Close()
			require.NoError(t, db.Close())
		}
	}
	rng := rand.New(rand.NewPCG(*seed, 0))
	js, stop := open()
	b := createCache(t, js)
	acknowledged := writeCache(t, b, rng, 50)
	c, err := js.CreateConsumer(t.Context(), "KV_b", jetstream.ConsumerConfig{Durable: "reader"})
	require.NoError(t, err)
	for revision := uint64(0); revision < acknowledged; {
		revision = acknowledgeNext(t, c)
	}
	for _, key := range []string{"c", "d", "e"} {
		_, err = b.Put(t.Context(), key, make([]byte, 2000))
		require.NoError(t, err)
	}
	stop()

	js, stop = open()
	defer stop()
	c, err = js.Consumer(t.Context(), "KV_b", "reader")
	require.NoError(t, err)
	require.Equal(t, acknowledged+1, acknowledgeNext(t, c))
}

// Only the backup remembers the evictions, because the configuration must stay that of the program.
func TestRestoredPlainBucketAcceptsItsProgram(t *testing.T) {
	t.Parallel()
	ctx, db, dir := t.Context(), kv.New(), filepath.Join(t.TempDir(), "backup")
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", History: 5, MaxBytes: 1000, Evict: true})
	require.NoError(t, err)
	for i := range 9 {
		require.NoError(t, errOf(b.Put(ctx, fmt.Sprint("k", i), make([]byte, 300))))
	}
	require.NoError(t, errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "b", History: 5, MaxBytes: -1})))
	require.NoError(t, natskv.WriteBackup(ctx, b, dir))

	for _, js := range []jetstream.JetStream{connectTo(t, start(t, t.TempDir())), overConnection(t)} {
		require.NoError(t, restore(js.Conn(), dir))
		assert.NoError(t, errOf(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "b", History: 5})))
	}
	imported, err := natskv.ImportBackup(ctx, kv.New(), "", dir)
	require.NoError(t, err)
	var export strings.Builder
	require.NoError(t, imported.Export(ctx, &export))
	assert.Contains(t, export.String(), `"evicted":`)
}

// The messages of the backup say that a marker has expired, because the metadata of a plain bucket must not.
func TestRestoredPlainBucketRemembersExpiredMarkers(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		ctx, db, dir := t.Context(), kv.New(), filepath.Join(t.TempDir(), "backup")
		defer db.Close()
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", History: 5, MaxValueSize: 200})
		require.NoError(t, err)
		revisions, err := b.Apply(ctx, kv.PutOp("k", []byte("revoked")), kv.DeleteOp("k", kv.KeyTTL(time.Second)), kv.PutOp("k", make([]byte, 199)))
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.NoError(t, natskv.WriteBackup(ctx, b, dir))

		js := overConnection(t)
		require.NoError(t, restore(js.Conn(), dir))
		require.NoError(t, errOf(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", History: 5, MaxValueSize: 200})))
		imported, err := natskv.ImportBackup(ctx, db, "imported", dir)
		require.NoError(t, err)
		for _, restored := range []*kv.Bucket{imported, bucketIn(t, clusterOn(t, js))} {
			assert.ErrorIs(t, errOf(restored.Undo(ctx, "k", revisions[2])), kv.ErrHistoryTrimmed)
		}
	})
}
