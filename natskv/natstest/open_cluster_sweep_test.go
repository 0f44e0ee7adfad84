package natstest

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/internal/natsgo"
)

// A sweepTest has a user whose permissions can change.
type sweepTest struct {
	*clusterTest
	options *server.Options
}

const (
	purgeSubjects = "$JS.API.STREAM.PURGE.>"
	turnSubjects  = "_revkv.turn.>"
)

// sweepUsers are the subjects to which each kind of user must not publish.
var sweepUsers = map[string][]string{
	"all permissions":         nil,
	"no purges":               {purgeSubjects},
	"no turns":                {turnSubjects},
	"no optional permissions": {purgeSubjects, turnSubjects, "$JS.API.DIRECT.GET.>"},
}

func usersWithout(denied []string) []*server.User {
	limited := &server.Permissions{Publish: &server.SubjectPermission{Deny: denied}}
	return []*server.User{{Username: "all"}, {Username: "limited", Password: "x", Permissions: limited}}
}

func asUserWithout(t *testing.T, denied []string, test func(c *sweepTest)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { natsgo.EmptyTimerPool() }) // see onCluster
		t.Cleanup(func() { time.Sleep(time.Minute) })
		start(t, t.TempDir()) // sets the clock
		options := &server.Options{JetStream: true, NoAuthUser: "all", Users: usersWithout(denied)}
		s := startWith(t, options)
		test(&sweepTest{&clusterTest{T: t, ctx: t.Context(), server: s, plain: connectTo(t, s)}, options.Clone()})
	})
}

func asEachUser(t *testing.T, test func(c *sweepTest)) {
	for name, denied := range sweepUsers {
		t.Run(name, func(t *testing.T) { asUserWithout(t, denied, test) })
	}
}

// A process is a database of the limited user, with the count of its requests.
type process struct {
	*kv.Bucket
	db                *kv.DB
	purges, consumers atomic.Int64
}

const sweepLatency = time.Millisecond // in each direction

func (c *sweepTest) process(cfg kv.Config, opts ...natskv.ClusterOption) *process {
	p, link := new(process), &distantLink{server: c.server}
	link.EditRequests = func(data []byte) []byte {
		p.purges.Add(int64(bytes.Count(data, []byte("PUB $JS.API.STREAM.PURGE."))))
		p.consumers.Add(int64(bytes.Count(data, []byte("PUB $JS.API.CONSUMER.CREATE."))))
		return data
	}
	nc := link.connect(c.T, nats.UserInfo("limited", "x"))
	link.Delay(sweepLatency)
	p.db = c.openWith(jetStream(c, nc), opts...)
	p.Bucket = c.ensure(p.db, cfg)
	return p
}

func (c *sweepTest) messages() int { return int(c.stream().CachedInfo().State.Msgs) }

// applyTo applies an operation to n keys with a prefix.
func (c *sweepTest) applyTo(b *kv.Bucket, prefix string, n int, op func(key string) kv.Op) {
	var ops []kv.Op
	for i := range n {
		ops = append(ops, op(fmt.Sprint(prefix, i)))
	}
	for batch := range slices.Chunk(ops, 500) {
		require.NoError(c, errOf(b.Apply(c.ctx, batch...)))
	}
}

func putSome(key string) kv.Op   { return kv.PutOp(key, []byte("value")) }
func deleteKey(key string) kv.Op { return kv.DeleteOp(key) }

func (c *sweepTest) putAndDeleteAll(b *kv.Bucket, prefix string, n int) {
	c.applyTo(b, prefix, n, putSome)
	c.applyTo(b, prefix, n, deleteKey)
}

var briefMarkers = kv.Config{History: 5, DeleteMarkerTTL: time.Second}

func TestSweepByShortProcesses(t *testing.T) {
	asEachUser(t, func(c *sweepTest) {
		const keys = 300 // more than one batch
		for run := range 3 {
			began := time.Now()
			p := c.process(briefMarkers)
			c.putAndDeleteAll(p.Bucket, fmt.Sprint("run", run, "."), keys)
			require.NoError(c, p.db.Close())
			assert.Less(c, time.Since(began), 500*time.Millisecond, "a denial takes no timeout")
			time.Sleep(2 * time.Second)
			assert.Equal(c, 2*keys, c.messages())
		}
	})
}

func TestSweepPrecedesErrBucketFull(t *testing.T) {
	for _, size := range []int{1, 1000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			asEachUser(t, func(c *sweepTest) {
				cfg := kv.Config{History: 5, DeleteMarkerTTL: time.Minute, MaxBytes: 10_000}
				p, value := c.process(cfg), make([]byte, size)
				var err error
				for i := 0; err == nil; i++ {
					key := fmt.Sprint("k", i)
					_, err = p.Apply(c.ctx, kv.PutOp(key, value), kv.DeleteOp(key))
				}
				require.ErrorIs(c, err, kv.ErrBucketFull)
				for i := 0; errOf(p.Delete(c.ctx, fmt.Sprint("rest", i))) == nil; i++ {
				}
				assert.Greater(c, c.stream().CachedInfo().State.Bytes, uint64(9000))

				// No background sweep has seen all markers expire.
				time.Sleep(time.Minute)
				assert.NoError(c, errOf(p.Put(c.ctx, "large", make([]byte, 8000))))
			})
		})
	}
}

func TestSweepUsesPermissionThatIsGrantedLater(t *testing.T) {
	asUserWithout(t, []string{purgeSubjects, "$KV.>"}, func(c *sweepTest) {
		cfg := briefMarkers
		cfg.MaxBytes = 1 << 20
		db := c.open()
		c.putAndDeleteAll(c.ensure(db, cfg), "k", 10)
		require.NoError(c, db.Close())
		reader := c.process(cfg)
		before, err := reader.Status(c.ctx)
		require.NoError(c, err)

		time.Sleep(5 * time.Minute)
		assert.Equal(c, 20, c.messages())
		assert.Less(c, reader.purges.Load(), int64(20), "denials back off")
		stuck, err := reader.Status(c.ctx)
		require.NoError(c, err)
		assert.Zero(c, stuck.Values)
		assert.Equal(c, before.Bytes, stuck.Bytes, "they count against MaxBytes")

		c.options.Users = usersWithout(nil)
		require.NoError(c, c.server.ReloadOptions(c.options))
		time.Sleep(35 * time.Second)
		assert.Zero(c, c.messages())
		swept, err := reader.Status(c.ctx)
		require.NoError(c, err)
		assert.Zero(c, swept.Bytes)
	})
}

func TestSweepSkipsKeysThatItMayNotWrite(t *testing.T) {
	asUserWithout(t, []string{purgeSubjects, "$KV.b.theirs.>"}, func(c *sweepTest) {
		p, db := c.process(briefMarkers), c.open()
		c.putAndDeleteAll(c.ensure(db, briefMarkers), "theirs.", 40)
		require.NoError(c, db.Close())
		c.putAndDeleteAll(p.Bucket, "ours.", 10)
		time.Sleep(time.Minute)
		assert.Equal(c, 80, c.messages())
	})
}

func TestSweepDelaysNoCallAndStartsNoSearch(t *testing.T) {
	asEachUser(t, func(c *sweepTest) {
		keys := testsize.Pick(600, 10_000)
		cfg := kv.Config{History: 3, DeleteMarkerTTL: 5 * time.Second}
		writer, worker := c.process(cfg), c.process(cfg, natskv.FreshReads())
		c.applyTo(writer.Bucket, "setting.", 300, putSome)
		c.putAndDeleteAll(writer.Bucket, "done.", keys)
		time.Sleep(3 * time.Second)
		consumers := worker.consumers.Load()
		var slowest time.Duration
		for end := time.Now().Add(25 * time.Second); time.Now().Before(end); time.Sleep(97 * time.Millisecond) {
			began := time.Now()
			require.NoError(c, errOf(worker.Get(c.ctx, "setting.0")))
			require.NoError(c, errOf(worker.Transact(c.ctx, func(tx *kv.Tx) error {
				for key := range tx.Keys("waiting.*") {
					return tx.Delete(key)
				}
				return tx.PutString("idle", "yes")
			})))
			slowest = max(slowest, time.Since(began))
		}
		const usualRoundTrips = 3
		assert.LessOrEqual(c, slowest, 2*usualRoundTrips*2*sweepLatency)
		assert.LessOrEqual(c, worker.consumers.Load()-consumers, int64(3), "listings, as for any expiry")
		assert.LessOrEqual(c, writer.purges.Load()+worker.purges.Load(), int64(2*(keys+5)), "with the tests of the permission")
		assert.Equal(c, 300+int(cfg.History), c.messages())
	})
}

func TestSweepIsReportedToOtherProcesses(t *testing.T) {
	asUserWithout(t, nil, func(c *sweepTest) {
		const keys = 1000
		var processes []*process
		for range 4 {
			processes = append(processes, c.process(briefMarkers))
		}
		c.applyTo(processes[0].Bucket, "setting.", 300, putSome)
		c.putAndDeleteAll(processes[0].Bucket, "done.", keys)
		partial, err := natskv.OpenReplica(c.ctx, kv.New(), c.plain, "b", natskv.OnlyKeys("done.>"))
		require.NoError(c, err)
		defer partial.Close()
		time.Sleep(30 * time.Second)
		var purges int64
		for _, p := range processes {
			purges += p.purges.Load()
			assert.EqualValues(c, 1, p.consumers.Load(), "only the feed")
		}
		assert.Less(c, purges, int64(2*keys))
		assert.ErrorIs(c, errOf(partial.History(c.ctx, "done.0")), jetstream.ErrKeyNotFound)
	})
}

// Keys are written again at all times around their deadlines and their sweeps.
func TestSweepLosesNoWriteAndRevivesNoHistory(t *testing.T) {
	for name, cfg := range map[string]kv.Config{
		"plain":         briefMarkers,
		"limit markers": {History: 5, DeleteMarkerTTL: time.Second, LimitMarkerTTL: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			asEachUser(t, func(c *sweepTest) { c.rewriteAroundDeadlines(cfg) })
		})
	}
}

func (c *sweepTest) rewriteAroundDeadlines(cfg kv.Config) {
	const keys, step = 60, 101 * time.Millisecond
	processes := []*process{c.process(cfg), c.process(cfg)}
	c.putAndDeleteAll(processes[0].Bucket, "k", keys)
	written := make([]uint64, keys)
	var writers sync.WaitGroup
	for i := range keys {
		writers.Go(func() {
			time.Sleep(cfg.DeleteMarkerTTL + time.Duration(i+1)*step)
			p, key := processes[i%2], fmt.Sprint("k", i)
			write := p.Put
			if i%3 == 0 {
				write = p.Create
			}
			var err error
			written[i], err = write(c.ctx, key, nil)
			assert.NoError(c, err, key)
			assert.Equal(c, written[i:i+1], c.revisionsIn(p.Bucket, key), key)
		})
	}
	writers.Wait()
	time.Sleep(30 * time.Second)
	for _, p := range append(processes, c.process(cfg)) {
		for i := range keys {
			assert.Equal(c, written[i:i+1], c.revisionsIn(p.Bucket, fmt.Sprint("k", i)))
		}
	}
	assert.Equal(c, keys, c.messages())
}

func TestSweepSparesConcurrentBatch(t *testing.T) {
	asEachUser(t, func(c *sweepTest) {
		const keys = 1000
		first, second := c.process(briefMarkers), c.process(briefMarkers)
		c.putAndDeleteAll(first.Bucket, "k", keys)
		for c.messages() == 2*keys {
			time.Sleep(sweepLatency)
		}
		c.applyTo(second.Bucket, "k", keys, putSome)
		time.Sleep(30 * time.Second)
		assert.Len(c, c.values(first.Bucket), keys)
		assert.Equal(c, keys, c.messages())
	})
}

// A rollup in a write must not remove a revision that the cache of the writer lacks.
func TestWriteOverExpiredMarkerKeepsConcurrentWrite(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.distant(briefMarkers)
		c.putAndDelete(b, "k")
		time.Sleep(briefMarkers.DeleteMarkerTTL)
		theirs, err := c.plainBucket().Put(c.ctx, "k", nil)
		require.NoError(c, err)
		ours := c.put(b, "k", "ours")
		assert.Subset(c, c.revisionsIn(b, "k"), []uint64{theirs, ours})
	})
}

func TestSweepAfterHistoryWasReduced(t *testing.T) {
	for name, limitMarkerTTL := range map[string]time.Duration{"plain": 0, "limit markers": time.Second} {
		t.Run(name, func(t *testing.T) {
			asEachUser(t, func(c *sweepTest) {
				cfg := kv.Config{Bucket: "b", History: 5, DeleteMarkerTTL: time.Minute, LimitMarkerTTL: limitMarkerTTL}
				p := c.process(cfg)
				c.putAndDeleteAll(p.Bucket, "k", 300)
				cfg.History = 1
				require.NoError(c, errOf(p.db.UpdateBucket(c.ctx, cfg)))
				c.put(p.Bucket, "k0", "live")
				time.Sleep(3 * time.Minute)
				assert.Equal(c, 1, c.messages())

				purges := p.purges.Load()
				c.putAndDeleteAll(p.Bucket, "later.", 10)
				time.Sleep(3 * time.Minute)
				assert.Equal(c, 1, c.messages())
				assert.Equal(c, purges, p.purges.Load(), "the server expires these markers")
			})
		})
	}
}
