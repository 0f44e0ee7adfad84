package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv"
)

const (
	// callTimeout limits most calls. One in hastyCalls is cancelled within hastyTimeout, to check
	// that a context error means that nothing was written.
	callTimeout  = 10 * time.Second
	hastyCalls   = 20
	hastyTimeout = 10 * time.Millisecond

	// maxPause limits the random pause between the calls of a client.
	maxPause = 60 * time.Millisecond

	// The plain client also pauses for a multiple of its last call, up to a limit. That leaves the gaps
	// that a stream guard needs, however slow the machine is.
	plainPauseFactor = 15
	maxPlainPause    = 3 * time.Second

	// maxLatency limits the random latency of each direction of a link.
	maxLatency = 4 * time.Millisecond

	// callsPerPhase is how often each client must succeed before, during and after a fault.
	callsPerPhase = 4
)

// open opens a database that is closed after the test.
func open(t testing.TB, js jetstream.JetStream, opts ...natskv.ClusterOption) (db *kv.DB) {
	t.Helper()
	eventually(t, func(ctx context.Context) (err error) {
		db, err = natskv.OpenCluster(ctx, js, opts...)
		return err
	})
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

func ensureBucket(t testing.TB, db *kv.DB, cfg kv.Config) (b *kv.Bucket) {
	t.Helper()
	eventually(t, func(ctx context.Context) (err error) {
		b, err = db.EnsureBucket(ctx, cfg)
		return err
	})
	return b
}

// A site is a database with its clients.
type site struct {
	link    *proxy.Link // nil if it can use any server
	bucket  *kv.Bucket
	clients []*client
}

// A run is a bucket under load. Site i can reach only server i. One more site fails over between the
// servers, and has FreshReads. A plain client writes too.
type run struct {
	*network
	t       *testing.T
	bucket  string
	random  *rand.Rand
	history *history
	sites   []*site

	mayBeFull atomic.Bool // the server may reject writes for lack of space

	stopped chan struct{}
	running sync.WaitGroup
}

// startRun creates a bucket and starts its clients.
func startRun(t *testing.T, c *network, cfg kv.Config, seed uint64) *run {
	r := &run{network: c, t: t, bucket: cfg.Bucket, history: newHistory(), stopped: make(chan struct{})}
	r.random = newRandom(seed)
	for i, n := range c.Nodes {
		js, link := connectOverLink(t, n)
		r.sites = append(r.sites, &site{link: link, bucket: ensureBucket(t, open(t, js, cacheIf(t, isCached(i))), cfg)})
	}
	cache := cacheIf(t, isCached(len(r.sites)))
	roaming := &site{bucket: ensureBucket(t, open(t, connect(t, c.URL(1)), natskv.FreshReads(), cache), cfg)}
	r.sites = append(r.sites, roaming)
	plain := plainBucket(t, c.js, cfg.Bucket)
	r.untilSuccess(roaming, fill)
	for _, s := range r.sites {
		r.untilSuccess(s, audit) // the copy has all keys
	}
	r.spreadLatencies()

	t.Cleanup(r.stop)
	r.watch(plain)
	for i, s := range r.sites {
		r.startClients(s, fmt.Sprint("db", i))
	}
	r.startClient(roaming, "fresh", func(ctx context.Context, c *client) error { return c.getFresh(ctx, roaming.bucket) })
	r.startPlainClient(plain)
	return r
}

func (r *run) newClient(name string) *client {
	return &client{name: name, history: r.history, random: newRandom(r.random.Uint64())}
}

// untilSuccess repeats a transaction while no clients are running.
func (r *run) untilSuccess(s *site, f func(*attempt) error) {
	c := r.newClient(fmt.Sprint("test-", r.random.Uint32()))
	eventually(r.t, func(ctx context.Context) error { return c.transact(ctx, s.bucket, f) })
}

// spreadLatencies gives each link a latency of its own, so that members and copies lag unequally.
func (r *run) spreadLatencies() {
	for i, n := range r.Nodes {
		for _, link := range append(r.Routes(n), r.sites[i].link) {
			link.Delay(time.Duration(r.random.Int64N(int64(maxLatency))))
		}
	}
}

func (r *run) setLatency(d time.Duration) {
	for i, n := range r.Nodes {
		for _, link := range append(r.Routes(n), r.sites[i].link) {
			link.Delay(d)
		}
	}
}

func (r *run) startClients(s *site, name string) {
	transactions := func(fs ...func(*attempt) error) func(context.Context, *client) error {
		return func(ctx context.Context, c *client) error {
			return c.transact(ctx, s.bucket, fs[c.random.IntN(len(fs))])
		}
	}
	r.startClient(s, name+"-keys", transactions(transfer, transfer, changeNurse))
	r.startClient(s, name+"-ranges", transactions(reserve, changeDoctor))
	r.startClient(s, name+"-audit", transactions(audit))
	r.startClient(s, name+"-team", func(ctx context.Context, c *client) error { return c.workAsTeam(ctx, s.bucket, desksOf(name)) })
	r.startClient(s, name+"-single", func(ctx context.Context, c *client) error { return c.writeSingle(ctx, s.bucket) })
}

// startClient starts a client of a database. Its calls may fail only in the documented ways.
func (r *run) startClient(s *site, name string, work func(context.Context, *client) error) {
	c := r.newClient(name)
	s.clients = append(s.clients, c)
	r.loop(c, func(ctx context.Context, c *client) error {
		err := work(ctx, c)
		expired := errors.Is(err, context.DeadlineExceeded)
		switch {
		case errors.Is(err, kv.ErrOutcomeUnknown):
			assert.False(r.t, expired, "%s: an unknown outcome matches a context error: %v", name, err)
		case expired:
			assert.Error(r.t, ctx.Err(), "%s: a context error before the deadline: %v", name, err)
		case errors.Is(err, kv.ErrNotWritten) && r.mayBeFull.Load():
		case !errors.Is(err, kv.ErrConflict) && !errors.Is(err, kv.ErrRevisionMismatch):
			assert.NoError(r.t, err, name)
		}
		return err
	})
}

func (r *run) startPlainClient(b jetstream.KeyValue) {
	r.loop(r.newClient("plain"), func(ctx context.Context, c *client) error {
		began := time.Now()
		err := errors.Join(c.touchPlain(ctx, b), c.burstPlain(ctx, b))
		r.pause(min(plainPauseFactor*time.Since(began), maxPlainPause))
		return err
	})
}

// pause waits, and reports whether the run continues.
func (r *run) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-r.stopped:
		return false
	}
}

// loop repeats a workload until the run stops.
func (r *run) loop(c *client, work func(context.Context, *client) error) {
	r.running.Go(func() {
		for r.pause(time.Duration(c.random.Int64N(int64(maxPause)))) {
			timeout := callTimeout
			if c.random.IntN(hastyCalls) == 0 {
				timeout = time.Duration(c.random.Int64N(int64(hastyTimeout)))
			}
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			if err := work(ctx, c); err == nil {
				c.successes.Add(1)
			} else if timeout == callTimeout {
				c.lastFailure.Store(fmt.Sprint(time.Now().Format(time.TimeOnly), " ", err))
			}
			cancel()
		}
	})
}

// watch records the revisions that a plain watcher receives. It sees most of those that are
// overwritten before any client reads them.
func (r *run) watch(plain jetstream.KeyValue) {
	var w jetstream.KeyWatcher
	eventually(r.t, func(context.Context) (err error) {
		w, err = plain.WatchAll(r.t.Context(), jetstream.IgnoreDeletes())
		return err
	})
	go func() {
		for e := range w.Updates() {
			if e != nil {
				r.history.watch(version{e.Key(), string(e.Value()), e.Revision()})
			}
		}
	}()
}

// awaitProgress waits until every client of some sites has succeeded callsPerPhase more times.
func (r *run) awaitProgress(sites ...*site) {
	r.t.Helper()
	goals := map[*client]int64{}
	for _, s := range sites {
		for _, c := range s.clients {
			goals[c] = c.successes.Load() + callsPerPhase
		}
	}
	defer func() {
		for c, goal := range goals {
			if missing := goal - c.successes.Load(); missing > 0 {
				r.t.Logf("%s lacks %d calls; its last failure: %v", c.name, missing, c.lastFailure.Load())
			}
		}
	}()
	for c, goal := range goals {
		await(r.t, c.name+" makes progress", func() bool { return c.successes.Load() >= goal })
	}
}

// stop waits until the clients have completed their calls.
func (r *run) stop() {
	select {
	case <-r.stopped:
	default:
		close(r.stopped)
	}
	r.running.Wait()
}

// check stops the clients, reads the final state of each copy, and checks the history.
func (r *run) check() {
	r.stop()
	for _, s := range r.sites {
		r.untilSuccess(s, audit)
	}
	last := r.lastRevision(r.t, r.bucket, r.history)
	count := map[outcome]int{}
	for _, c := range r.history.calls {
		count[c.outcome]++
	}
	r.t.Logf("%d revisions; calls: %d succeeded, %d unknown, %d discarded", last, count[succeeded]+count[fresh], count[unknown], count[discarded])
	require.NoError(r.t, r.history.check(last))
}

// lastRevision ends a history with a write, and returns its revision. Unlike a stream info, that
// cannot come from a deposed leader.
func (c *network) lastRevision(t testing.TB, bucket string, h *history) uint64 {
	plain, last := plainBucket(t, c.js, bucket), &client{name: "last", history: h}
	eventually(t, func(ctx context.Context) error { return last.putPlain(ctx, plain, notes[0]) })
	return h.calls[len(h.calls)-1].lastRevision()
}
