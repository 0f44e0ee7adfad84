package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
)

// What a process receives for a removal must not depend on the other keys of the bucket.

const (
	distantLatency = 10 * time.Millisecond // in each direction
	fewKeys        = 1100

	// noticeTime is how long a copy may take to find a removal that nothing announces.
	noticeTime = 11 * time.Second
)

// A largeBucket has lasting keys, one database that changes it, and one that observes it.
type largeBucket struct {
	tb               testing.TB
	ctx              context.Context
	keys             int
	writer, observer *kv.Bucket
	writerJS         jetstream.JetStream
	observerJS       jetstream.JetStream
	spareJS          jetstream.JetStream
	plain            jetstream.KeyValue
	stream           jetstream.Stream
}

func userKey(i int) string { return fmt.Sprint("user.", i) }

func newLargeBucket(tb testing.TB, bed testbed, cfg kv.Config, keys int) *largeBucket {
	cfg.Bucket = rand.Text()[:8]
	databases, plain := bed.clients(tb, distantLatency)
	tb.Cleanup(func() { deleteBucket(tb, plain, cfg.Bucket) })
	l := &largeBucket{tb: tb, ctx: tb.Context(), keys: keys}
	l.writerJS, l.observerJS, l.spareJS = databases[0], databases[1], databases[2]
	l.writer = ensureBucket(tb, open(tb, l.writerJS), cfg)
	l.plain = plainBucket(tb, plain, cfg.Bucket)
	eventually(tb, func(ctx context.Context) (err error) {
		l.stream, err = plain.Stream(ctx, "KV_"+cfg.Bucket)
		return err
	})
	for i := range keys { // with overwrites, so that the list of deleted revisions grows too
		for _, key := range []string{userKey(i), "counter"} {
			require.NoError(tb, errorOf(plain.PublishAsync(l.subject(key), nil)))
		}
		if i%500 == 0 || i == keys-1 {
			<-plain.PublishAsyncComplete()
		}
	}
	l.observer = ensureBucket(tb, open(tb, l.observerJS), cfg)
	return l
}

func (l *largeBucket) subject(key string) string { return "$KV." + l.plain.Bucket() + "." + key }

func (l *largeBucket) purge(key string) {
	require.NoError(l.tb, l.stream.Purge(l.ctx, jetstream.WithPurgeSubject(l.subject(key))))
}

func (l *largeBucket) awaitRemoval(key string) {
	await(l.tb, key+" is removed", func() bool {
		return errors.Is(errorOf(l.observer.History(l.ctx, key)), kv.ErrKeyNotFound)
	})
}

// deleteSome deletes keys all over the bucket.
func (l *largeBucket) deleteSome(n int) (keys []string) {
	var ops []kv.Op
	for i := range n {
		keys = append(keys, userKey(1+i*(l.keys/n)))
		ops = append(ops, kv.DeleteOp(keys[i]))
	}
	require.NoError(l.tb, errorOf(l.writer.Apply(l.ctx, ops...)))
	return keys
}

// keepWriting makes a fixed number of writes, which take longer than noticeTime.
func (l *largeBucket) keepWriting(write func(i int) error) (wait func()) {
	var running sync.WaitGroup
	running.Go(func() {
		for i := range 300 {
			assert.NoError(l.tb, write(i))
			time.Sleep(time.Duration(20+i%23) * time.Millisecond)
		}
	})
	l.tb.Cleanup(running.Wait)
	time.Sleep(2 * time.Second)
	return running.Wait
}

func (l *largeBucket) putSession(i int) error {
	ttl := time.Second + time.Duration(i%4)*300*time.Millisecond
	return errorOf(l.writer.Put(l.ctx, fmt.Sprint("session.", i), nil, kv.KeyTTL(ttl)))
}

func (l *largeBucket) overwrite(i int) error {
	return errorOf(l.writer.Put(l.ctx, userKey(2*i*7919%l.keys), nil)) // only even keys
}

func (l *largeBucket) erase() {
	key := userKey(l.keys/3 | 1)
	require.NoError(l.tb, errorOf(l.writer.Erase(l.ctx, key, 1<<60)))
	l.awaitRemoval(key)
}

func (l *largeBucket) purgePlainly() {
	key := userKey(l.keys/3 | 1)
	l.purge(key)
	l.awaitRemoval(key)
}

func (l *largeBucket) purgeDeletes(purge func() error) {
	keys := l.deleteSome(50)
	time.Sleep(time.Second)
	require.NoError(l.tb, purge())
	for _, key := range keys {
		l.awaitRemoval(key)
	}
}

// A removalKind is a way in which revisions leave a stream without a message.
type removalKind struct {
	name   string
	cfg    kv.Config
	write  func(*largeBucket, int) error // continuously; can be nil
	remove func(*largeBucket)            // once; can be nil
}

var removalKinds = []removalKind{
	{name: "erase", remove: (*largeBucket).erase},
	{name: "erase-during-expiry", remove: (*largeBucket).erase, write: (*largeBucket).putSession},
	{name: "plain-purge", remove: (*largeBucket).purgePlainly},
	{name: "plain-purge-during-writes", remove: (*largeBucket).purgePlainly, write: (*largeBucket).overwrite},
	{name: "plain-purge-during-expiry", remove: (*largeBucket).purgePlainly, write: (*largeBucket).putSession},
	{name: "expiry", cfg: kv.Config{History: 3}, write: (*largeBucket).putSession},
	{name: "limit-markers", cfg: kv.Config{LimitMarkerTTL: time.Second}, write: (*largeBucket).putSession},
	{name: "delete-markers", cfg: kv.Config{History: 3, DeleteMarkerTTL: time.Second}, write: func(l *largeBucket, i int) error {
		return errorOf(l.writer.Apply(l.ctx, kv.DeleteOp(userKey(1+i*(l.keys/300)))))
	}},
	{name: "purge-deletes", cfg: kv.Config{History: 3}, remove: func(l *largeBucket) {
		l.purgeDeletes(func() error { return l.writer.PurgeDeletes(l.ctx, 0) })
	}},
	{name: "plain-purge-deletes", cfg: kv.Config{History: 3}, remove: func(l *largeBucket) {
		l.purgeDeletes(func() error { return l.plain.PurgeDeletes(l.ctx, jetstream.DeleteMarkersOlderThan(-1)) })
	}},
}

// traffic is what a connection has received. Bytes are those of headers and payloads.
type traffic struct{ messages, bytes int }

func received(connections []jetstream.JetStream) (sum traffic) {
	for _, js := range connections {
		stats := js.Conn().Stats()
		sum.messages += int(stats.InMsgs)
		sum.bytes += int(stats.InBytes)
	}
	return sum
}

func receivedDuring(f func(), connections ...jetstream.JetStream) traffic {
	before := received(connections)
	f()
	after := received(connections)
	return traffic{after.messages - before.messages, after.bytes - before.bytes}
}

// measure returns the traffic of the observer until it holds what the stream holds. If delete markers
// expire, it adds that of the writer, because a random timer decides which of the two sweeps them.
func (k removalKind) measure(tb testing.TB, bed testbed, keys int) traffic {
	l := newLargeBucket(tb, bed, k.cfg, keys)
	measured := []jetstream.JetStream{l.observerJS}
	if k.cfg.DeleteMarkerTTL > 0 {
		measured = append(measured, l.writerJS)
	}
	return receivedDuring(func() {
		wait := func() {}
		if k.write != nil {
			wait = l.keepWriting(func(i int) error { return k.write(l, i) })
		}
		if k.remove != nil {
			k.remove(l)
		}
		wait()
		time.Sleep(noticeTime)
		await(tb, "the copy has the size of the stream", func() bool {
			status, err := l.observer.Status(l.ctx)
			require.NoError(tb, err)
			info, err := l.stream.Info(l.ctx)
			return err == nil && uint64(status.Values) == info.State.Msgs
		})
	}, measured...)
}

// assertIndependent compares the traffic at two sizes. The margin covers the further steps of a
// binary search, and its repetition.
func assertIndependent(t *testing.T, measure func(t *testing.T, keys int) traffic) {
	testsize.SkipIfShort(t, "fills large buckets")
	var small, large traffic
	synctest.Test(t, func(t *testing.T) { small = measure(t, fewKeys) })
	synctest.Test(t, func(t *testing.T) { large = measure(t, 10*fewKeys) })
	t.Logf("%+v, and with ten times the keys %+v", small, large)
	assert.Less(t, large.messages, 3*small.messages+100)
	assert.Less(t, large.bytes, 3*small.bytes+20_000)
}

func TestTrafficFollowsRemovals(t *testing.T) {
	kinds := map[string]removalKind{}
	for _, k := range removalKinds {
		kinds[k.name] = k
	}
	for name, k := range testsize.Only(kinds, "erase", "expiry", "delete-markers", "plain-purge-during-writes") {
		t.Run(name, func(t *testing.T) {
			assertIndependent(t, func(t *testing.T, keys int) traffic { return k.measure(t, bubbleTestbed{startInBubble(t)}, keys) })
		})
	}
}

// BenchmarkRemovals reports the traffic on three server processes.
func BenchmarkRemovals(b *testing.B) {
	c := startNetwork(b, 3)
	for _, k := range removalKinds {
		for _, keys := range []int{5_000, 50_000} {
			b.Run(fmt.Sprint(k.name, "/keys=", keys), func(b *testing.B) {
				for b.Loop() {
					received := k.measure(b, c, keys)
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(float64(received.messages), "messages")
					b.ReportMetric(float64(received.bytes)/1000, "kB")
				}
			})
		}
	}
}

// replica returns an up-to-date replica of the bucket.
func (l *largeBucket) replica(db *kv.DB, options ...natskv.ReplicaOption) *natskv.Replica {
	r, err := natskv.OpenReplica(l.ctx, db, l.spareJS, l.plain.Bucket(), options...)
	require.NoError(l.tb, err)
	l.tb.Cleanup(func() { assert.NoError(l.tb, r.Close()) })
	require.NoError(l.tb, r.Refresh(l.ctx))
	return r
}

func TestTrafficOfAResumedCopy(t *testing.T) {
	assertIndependent(t, func(t *testing.T, keys int) traffic {
		l, db := newLargeBucket(t, bubbleTestbed{startInBubble(t)}, kv.Config{}, keys), kv.New()
		for i := range 20 {
			require.NoError(t, l.putSession(i))
		}
		require.NoError(t, errorOf(l.writer.Put(l.ctx, "newest", nil)))
		require.NoError(t, l.replica(db).Close())
		l.purge("newest")
		require.NoError(t, l.overwrite(1))
		time.Sleep(noticeTime)
		return receivedDuring(func() {
			r := l.replica(db)
			assert.ErrorIs(t, errorOf(r.Get(l.ctx, "newest")), jetstream.ErrKeyNotFound)
			assert.Zero(t, r.State().Copies)
		}, l.spareJS)
	})
}

// Messages that the server has yet to expire must not offset a removal in the counts, and a part of
// a purged history must not remain.
func TestRefreshFindsEachPurgeDuringExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeBucket(t, bubbleTestbed{startInBubble(t)}, kv.Config{History: 3}, fewKeys)
		r, random := l.replica(kv.New()), newRandom(*seed)
		defer l.keepWriting(l.putSession)()
		for range testsize.Pick(3, 10) {
			key := userKey(random.IntN(fewKeys))
			require.NoError(t, errorOf(r.Put(l.ctx, key, nil)))
			l.purge(key)
			require.NoError(t, r.Refresh(l.ctx))
			assert.ErrorIs(t, errorOf(r.History(l.ctx, key)), jetstream.ErrKeyNotFound)
		}
		assert.EqualValues(t, 1, r.State().Copies)
	})
}

// lateExpiry reports a time that is an hour ahead of the one by which the server expires messages.
type lateExpiry struct{ jetstream.JetStream }

type lateStream struct{ jetstream.Stream }

func (js lateExpiry) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	stream, err := js.JetStream.Stream(ctx, name)
	return lateStream{stream}, err
}

func (s lateStream) Info(ctx context.Context, opts ...jetstream.StreamInfoOpt) (*jetstream.StreamInfo, error) {
	info, err := s.Stream.Info(ctx, opts...)
	if err == nil {
		info.TimeStamp = info.TimeStamp.Add(time.Hour)
	}
	return info, err
}

// With one message overdue and one purged, the counts are those of a punctual server without a purge.
func TestRefreshFindsAPurgeWhileExpiryIsLate(t *testing.T) {
	for name, options := range map[string][]natskv.ReplicaOption{"full": nil, "partial": {natskv.OnlyKeys("user.*")}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLargeBucket(t, bubbleTestbed{startInBubble(t)}, kv.Config{}, fewKeys)
				l.spareJS = lateExpiry{l.spareJS}
				r := l.replica(kv.New(), options...)
				require.NoError(t, errorOf(l.writer.Put(l.ctx, "user.overdue", nil, kv.KeyTTL(30*time.Minute))))
				l.purge(userKey(700))
				require.NoError(t, r.Refresh(l.ctx))
				assert.ErrorIs(t, errorOf(r.Get(l.ctx, userKey(700))), jetstream.ErrKeyNotFound)
				assert.ErrorIs(t, errorOf(r.Get(l.ctx, "user.overdue")), jetstream.ErrKeyNotFound)
				assert.NoError(t, errorOf(l.plain.Get(l.ctx, "user.overdue")), "the server is late")
			})
		})
	}
}

func TestTrafficOfAPartialReplicaFollowsExpiry(t *testing.T) {
	assertIndependent(t, func(t *testing.T, keys int) traffic {
		l := newLargeBucket(t, bubbleTestbed{startInBubble(t)}, kv.Config{}, keys)
		l.replica(kv.New(), natskv.OnlyKeys("user.*"))
		return receivedDuring(func() {
			for i := range 20 {
				require.NoError(t, errorOf(l.writer.Put(l.ctx, userKey(keys+i), nil, kv.KeyTTL(time.Second))))
				time.Sleep(3 * time.Second)
			}
		}, l.spareJS)
	})
}

func TestAWrongHintRemovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeBucket(t, bubbleTestbed{startInBubble(t)}, kv.Config{}, fewKeys)
		hint := `{"owner":"other","purged":{"user.*":100,"user.700":99999,"a..b":1}}`
		require.NoError(t, l.spareJS.Conn().Publish("_revkv.turn."+l.plain.Bucket(), []byte(hint)))
		l.erase()
		assert.NoError(t, errorOf(l.observer.Get(l.ctx, userKey(7))))
		assert.NoError(t, errorOf(l.observer.Get(l.ctx, userKey(700))))
	})
}

func TestPurgeDeletesOverlapsItsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const markers = 1000
		l := newLargeBucket(t, bubbleTestbed{startInBubble(t)}, kv.Config{}, 2*fewKeys)
		keys := l.deleteSome(markers)
		began := time.Now()
		require.NoError(t, l.writer.PurgeDeletes(l.ctx, 0))
		assert.Less(t, time.Since(began), markers/10*2*distantLatency)
		for _, key := range keys {
			require.ErrorIs(t, errorOf(l.writer.History(l.ctx, key)), kv.ErrKeyNotFound)
			l.awaitRemoval(key)
		}
	})
}
