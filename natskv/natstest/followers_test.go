package natstest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/kvjson"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/typed"
)

// This harness runs every kind of follower under a writer that never pauses. Replicas follow the
// bucket over the network, and all other kinds follow the copy of the first replica.
//
// The writer writes 1, 2, 3, ... to a ring of keys in turn, so the highest number in a state
// determines all other values. Each state that a follower shows is checked against that. Meanwhile
// other keys are deleted, and PurgeDeletes removes their markers.

const (
	ringSize    = 20
	ringPattern = "ring.*"
)

func ringKey(n int) string { return fmt.Sprint("ring.", n%ringSize) }

// A ring is the state of a follower.
type ring map[string]int

// fault returns why the bucket never had this state, or "".
func (r ring) fault() string {
	newest := r.newest()
	for n := max(1, newest-ringSize+1); n <= newest; n++ {
		if r[ringKey(n)] != n {
			return fmt.Sprintf("%s is %d beside the number %d", ringKey(n), r[ringKey(n)], newest)
		}
	}
	return ""
}

func (r ring) newest() (newest int) {
	for _, n := range r {
		newest = max(newest, n)
	}
	return newest
}

func (r ring) set(key string, value []byte) { r[key], _ = strconv.Atoi(string(value)) }

// A harness is one run.
type harness struct {
	*testing.T
	origin, edge jetstream.JetStream // of the writer and of the replicas
	interval     time.Duration       // between writes
	maxLag       time.Duration
	hot          bool // keys are overwritten before their delivery, so only the order per key holds

	run      func(func(context.Context))
	written  atomic.Int64
	reached  map[string]*atomic.Int64 // the highest number that each follower has shown
	replicas []*natskv.Replica
}

// realTimeLag is the bound on lag where a busy machine can delay anything. A follower that waits for
// a pause of the writer exceeds every bound.
const realTimeLag = 30 * time.Second

// steadyBucket retains each revision for so long that none is overwritten before its delivery.
var steadyBucket = jetstream.KeyValueConfig{Bucket: "b", History: jetstream.KeyValueMaxHistory}

func TestFollowersOverADistantLink(t *testing.T) {
	servers := map[string]func(*testing.T) nats.InProcessConnProvider{
		"nats-server": func(t *testing.T) nats.InProcessConnProvider { return start(t, t.TempDir()) },
		"natskv": func(t *testing.T) nats.InProcessConnProvider {
			s := natskv.NewServer(kv.New())
			t.Cleanup(s.Close)
			return s
		},
	}
	for name, startServer := range servers {
		for _, hot := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,hot=%v", name, hot), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := startServer(t)
					nc, err := nats.Connect("", nats.InProcessServer(s))
					require.NoError(t, err)
					t.Cleanup(nc.Close)
					h := &harness{
						T: t, origin: jetStream(t, nc), edge: distantClient(t, s),
						interval: 4 * time.Millisecond, maxLag: roundTrip, hot: hot,
					}
					if hot {
						h.maxLag = 1500 * time.Millisecond
					}
					_, err = h.origin.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
					require.NoError(t, err)
					h.play(h.follow())
				})
			})
		}
	}
}

func TestFollowersBehindALeafNode(t *testing.T) {
	t.Parallel()
	network := startLeafNetwork(t, 0)
	link := network.linkID(t)
	_, err := network.hub.CreateKeyValue(t.Context(), steadyBucket)
	require.NoError(t, err)
	h := &harness{T: t, origin: network.hub, edge: network.edge, interval: 10 * time.Millisecond, maxLag: realTimeLag}
	h.play(h.follow())
	require.Equal(t, link, network.linkID(t))
}

func TestFollowersOfALaggingCluster(t *testing.T) {
	testsize.SkipIfShort(t, "a cluster takes seconds to start")
	t.Parallel()
	cluster := startLaggingCluster(t)
	cluster.createBucket(t, steadyBucket)
	h := &harness{T: t, origin: cluster.js, edge: cluster.js, interval: 10 * time.Millisecond, maxLag: realTimeLag}
	stop := h.follow()
	for i := 0; !cluster.hasConsumerOnLaggard(t); i++ { // the cluster places consumers at random
		require.Less(t, i, 50)
		h.addReplica(fmt.Sprint("replica ", i), kv.New())
	}
	cluster.Delay(cluster.laggard, 200*time.Millisecond)
	h.play(stop)
}

// follow starts all followers, and returns the function that stops them.
func (h *harness) follow() (stop func()) {
	h.run, stop = background(h)
	h.reached = map[string]*atomic.Int64{}
	disk := crashfs.New()
	db, err := kv.Open("db", kv.FileSystem(disk))
	require.NoError(h, err)
	h.Cleanup(func() { _ = db.Close() })
	replica, local := h.addReplica("replica", db)
	h.addReplica("partial replica", kv.New(), natskv.OnlyKeys(ringPattern, "brief.*", "own"))

	other, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
	require.NoError(h, err)
	h.Cleanup(func() { _ = other.Close() })
	live, err := other.Bucket(h.Context(), "b")
	require.NoError(h, err)

	h.poll("watcher", watcherOf(h, local))
	h.poll("copy", copyOf(local))
	h.poll("reader in another process", copyOf(live))
	h.poll("typed map", mapOf(local))
	h.addWatcher(replica)
	h.addConsumer(db)
	h.addBrowser(local)
	return stop
}

// play starts the writers, and requires at intervals that all followers catch up while they write.
func (h *harness) play(stop func()) {
	defer stop()
	h.run(h.writeRing)
	bucket, err := h.origin.KeyValue(h.Context(), "b")
	require.NoError(h, err)
	for round := range 3 {
		for range 10 {
			h.requireLagBelowBound()
			time.Sleep(100 * time.Millisecond)
		}
		h.requireRemoval(bucket, fmt.Sprint("brief.", round))
		for _, r := range h.replicas {
			h.requireOwnWrite(r, fmt.Sprint(round))
		}
	}
	h.requireLagBelowBound()
	for _, r := range h.replicas {
		require.EqualValues(h, 1, r.State().Copies)
	}
}

// writeRing writes until ctx is done. A hot writer precedes each number with writes that it
// overwrites at once.
func (h *harness) writeRing(ctx context.Context) {
	for n := 1; ctx.Err() == nil; time.Sleep(h.interval) {
		subject, value := "$KV.b."+ringKey(n), fmt.Append(nil, n)
		for i := 0; h.hot && i < 3; i++ {
			_ = h.origin.Conn().Publish(subject, value)
		}
		err := briefly(h, func(ctx context.Context) error {
			_, err := h.origin.Publish(ctx, subject, value, jetstream.WithMsgID(string(value))) // safe to retry
			return err
		})
		if err == nil {
			h.written.Store(int64(n))
			n++
		}
	}
}

func (h *harness) requireLagBelowBound() {
	want, began := h.written.Load(), time.Now()
	for name, reached := range h.reached {
		for reached.Load() < want {
			require.Less(h, time.Since(began), h.maxLag, "%s is at %d of %d", name, reached.Load(), want)
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// requireRemoval requires that the replicas drop a marker which PurgeDeletes has removed.
func (h *harness) requireRemoval(bucket jetstream.KeyValue, key string) {
	retry := func(what string, request func(context.Context) error) {
		eventually(h, what, func() bool { return briefly(h, request) == nil })
	}
	retry("delete", func(ctx context.Context) error { return bucket.Delete(ctx, key) })
	for _, r := range h.replicas {
		eventually(h, "the marker arrives", func() bool { _, err := r.History(h.Context(), key); return err == nil })
	}
	stream := "$JS.API.STREAM.PURGE.KV_b" // as PurgeDeletes, whose watcher could ask a lagging member
	retry("purge", func(ctx context.Context) error {
		_, err := h.origin.Conn().RequestWithContext(ctx, stream, fmt.Appendf(nil, `{"filter":"$KV.b.%s"}`, key))
		return err
	})
	for _, r := range h.replicas {
		refresh(h, r)
		_, err := r.History(h.Context(), key)
		require.ErrorIs(h, err, jetstream.ErrKeyNotFound)
	}
}

func (h *harness) requireOwnWrite(r *natskv.Replica, value string) {
	var revision uint64
	eventually(h, "a write succeeds", func() bool {
		return briefly(h, func(ctx context.Context) (err error) {
			revision, err = r.PutString(ctx, "own", value)
			return err
		}) == nil
	})
	e, err := r.Get(h.Context(), "own")
	require.NoError(h, err)
	require.GreaterOrEqual(h, e.Revision(), revision)
}

// checker returns the function to which a follower reports its states.
func (h *harness) checker(name string) func(ring) {
	reached := new(atomic.Int64)
	h.reached[name] = reached
	previous, failed := ring{}, false
	return func(state ring) {
		fault := ""
		if !h.hot {
			fault = state.fault()
		}
		for key, n := range previous {
			if state[key] < n {
				fault = fmt.Sprintf("%s went back from %d to %d", key, n, state[key])
			}
		}
		if fault != "" && !failed {
			failed = true
			h.Errorf("%s shows a state that never existed: %s", name, fault)
		}
		previous = maps.Clone(state)
		reached.Store(int64(state.newest()))
	}
}

// poll adds a follower whose state is read again and again.
func (h *harness) poll(name string, read func(context.Context) (ring, error)) {
	check := h.checker(name)
	h.run(func(ctx context.Context) {
		for ; ; time.Sleep(15 * time.Millisecond) {
			state, err := read(ctx)
			if ctx.Err() != nil || !assert.NoError(h, err, name) {
				return
			}
			check(state)
		}
	})
}

func (h *harness) addReplica(name string, db *kv.DB, opts ...natskv.ReplicaOption) (*natskv.Replica, *kv.Bucket) {
	r := openReplica(h, db, h.edge, opts...)
	refresh(h, r)
	local, err := db.Bucket(h.Context(), "b")
	require.NoError(h, err)
	h.replicas = append(h.replicas, r)
	h.poll(name, func(ctx context.Context) (ring, error) {
		state := ring{}
		for e, err := range local.Entries(ctx, ringPattern) {
			if err != nil {
				return nil, err
			}
			state.set(e.Key, e.Value)
		}
		return state, nil
	})
	return r, local
}

func watcherOf(t testing.TB, b *kv.Bucket) func(context.Context) (ring, error) {
	w, err := b.Watch(t.Context(), ringPattern)
	require.NoError(t, err)
	state := ring{}
	return func(context.Context) (ring, error) {
		for {
			e, ok, err := w.Poll()
			if !ok || err != nil {
				return state, err
			}
			if !e.CaughtUp {
				state.set(e.Key, e.Value)
			}
		}
	}
}

func copyOf(b *kv.Bucket) func(context.Context) (ring, error) {
	state := ring{}
	c := b.Copy(ringPattern,
		func(e kv.Entry) error { state.set(e.Key, e.Value); return nil },
		func(key string) error { delete(state, key); return nil })
	return func(ctx context.Context) (ring, error) { return state, c.Update(ctx) }
}

func mapOf(b *kv.Bucket) func(context.Context) (ring, error) {
	m := typed.New[int](b).Map(ringPattern)
	return func(ctx context.Context) (ring, error) {
		all, err := m.All(ctx)
		if err != nil {
			return nil, err
		}
		return maps.Collect(all), nil
	}
}

// addWatcher adds a watcher of a replica. Get must reflect each of its entries.
func (h *harness) addWatcher(r *natskv.Replica) {
	w, err := r.Watch(h.Context(), ringPattern)
	require.NoError(h, err)
	require.Nil(h, <-w.Updates())
	check, state := h.checker("watcher of the replica"), ring{}
	h.run(func(ctx context.Context) {
		context.AfterFunc(ctx, func() { _ = w.Stop() })
		for e := range w.Updates() {
			if read, err := r.Get(context.WithoutCancel(ctx), e.Key()); assert.NoError(h, err) {
				assert.GreaterOrEqual(h, read.Revision(), e.Revision())
			}
			state.set(e.Key(), e.Value())
			check(state)
		}
	})
}

func (h *harness) addConsumer(db *kv.DB) {
	nc, err := natskv.Connect(db)
	require.NoError(h, err)
	h.Cleanup(nc.Close)
	consumer, err := jetStream(h, nc).CreateConsumer(h.Context(), "KV_b", jetstream.ConsumerConfig{
		Durable: "audit", FilterSubject: "$KV.b." + ringPattern, AckPolicy: jetstream.AckNonePolicy,
	})
	require.NoError(h, err)
	messages, err := consumer.Messages()
	require.NoError(h, err)
	check, state := h.checker("durable consumer"), ring{}
	h.run(func(ctx context.Context) {
		context.AfterFunc(ctx, messages.Stop)
		for {
			m, err := messages.Next()
			if errors.Is(err, jetstream.ErrMsgIteratorClosed) || !assert.NoError(h, err) {
				return
			}
			state.set(m.Subject()[len("$KV.b."):], m.Data())
			check(state)
		}
	})
}

// addBrowser adds a client of the event stream of package kvhttp.
func (h *harness) addBrowser(b *kv.Bucket) {
	check, state := h.checker("browser"), ring{}
	stream := &eventStream{header: http.Header{}, ready: make(chan struct{}), entry: func(e kvjson.Entry) {
		if strings.HasPrefix(e.Key, "ring.") {
			state.set(e.Key, []byte(*e.Value))
			check(state)
		}
	}}
	h.run(func(ctx context.Context) {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		r.Header.Set("Accept", "text/event-stream")
		(&kvhttp.Handler{Bucket: b}).ServeHTTP(stream, r)
	})
	<-stream.ready
}

// An eventStream is a ResponseWriter that parses server-sent events.
type eventStream struct {
	header http.Header
	ready  chan struct{} // closed by the event "ready"
	entry  func(kvjson.Entry)
	unread []byte
}

func (s *eventStream) Header() http.Header { return s.header }
func (s *eventStream) WriteHeader(int)     {}
func (s *eventStream) Flush()              {}

func (s *eventStream) Write(p []byte) (int, error) {
	s.unread = append(s.unread, p...)
	for {
		line, rest, complete := bytes.Cut(s.unread, []byte("\n"))
		if !complete {
			return len(p), nil
		}
		s.unread = rest
		name, value, _ := bytes.Cut(line, []byte(":"))
		var e kvjson.Entry
		if string(name) == "event" && string(bytes.TrimSpace(value)) == "ready" {
			close(s.ready)
		} else if string(name) == "data" && json.Unmarshal(value, &e) == nil {
			s.entry(e)
		}
	}
}
