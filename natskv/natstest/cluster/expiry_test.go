package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv"
)

var errWriteLost = errors.New("an acknowledged write is gone before its deadline")

const (
	shortTTL = time.Second
	longTTL  = 30 * time.Minute

	// A key is written again in this span around its deadline. The timer of a server runs every 250 ms.
	beforeDeadline = 100 * time.Millisecond
	afterDeadline  = 300 * time.Millisecond

	// markerDelay is how long a writer lets a limit marker take before it looks for its write.
	markerDelay = 200 * time.Millisecond

	writersPerSite = 15
	minRewrites    = 200
)

// skews are how far the clock of each site is ahead of the servers.
var skews = []time.Duration{0, time.Hour, -time.Hour, 3 * time.Second}

// expiringBuckets take turns in the runs. Every other one is moved to the cluster.
var expiringBuckets = []kv.Config{
	{LimitMarkerTTL: time.Minute},
	{LimitMarkerTTL: time.Second, History: 3, DeleteMarkerTTL: shortTTL},
	{LimitMarkerTTL: time.Second, TTL: shortTTL},
	{History: 3, DeleteMarkerTTL: shortTTL},
	{LimitMarkerTTL: time.Minute, DeleteMarkerTTL: shortTTL},
}

// TestExpiringKeys writes keys around their deadlines during each fault, from databases whose clocks
// differ. Each acknowledged write must stay until its own deadline.
func TestExpiringKeys(t *testing.T) {
	t.Parallel()
	quick := map[string]bool{"step-downs": true, "slow-member": !testing.Short(), "killed-leader": !testing.Short()}
	c := startServers(t, 3)
	for round := range uint64(*rounds) {
		n := *seed + round
		for _, f := range faults {
			needsHistory := f.name == "overwrites" || f.name == "killed-clients"
			if needsHistory || !quick[f.name] && !*long {
				continue
			}
			passed := t.Run(fmt.Sprintf("%s/seed=%d", f.name, *seed+round), func(t *testing.T) {
				cfg := expiringBuckets[n%uint64(len(expiringBuckets))]
				cfg.Bucket = fmt.Sprint(f.name, round)
				r := startExpiryRun(t, c, cfg, n)
				r.awaitProgress(r.sites...)
				f.inject(r.run)
				r.awaitProgress(r.sites...)
				r.checkPromises()
				deleteBucket(t, c.js, cfg.Bucket)
			})
			if !passed {
				return // the fault may still be in effect
			}
			n++
		}
	}
}

// An expiryRun is a run in which each key has one writer.
type expiryRun struct {
	*run
	config kv.Config

	mu       sync.Mutex
	promises []promise
	unknown  int
}

// A promise is an acknowledged write.
type promise struct {
	call, key string
	revision  uint64
	until     time.Time // its deadline is no earlier
}

func startExpiryRun(t *testing.T, c *network, cfg kv.Config, seed uint64) *expiryRun {
	r := &expiryRun{config: cfg}
	r.run = &run{network: c, t: t, bucket: cfg.Bucket, random: newRandom(seed), stopped: make(chan struct{})}
	if seed%2 == 0 {
		r.moveBucket()
	}
	for i, ahead := range skews {
		s, url := new(site), c.URL(1)
		if i < len(c.Nodes) {
			link, err := c.Nodes[i].NewLink()
			require.NoError(t, err)
			t.Cleanup(link.Close)
			s.link = link
			url = link.URL()
		}
		js := connect(t, url, nats.SetCustomDialer(proxy.SkewedDialer{Ahead: ahead}))
		s.bucket = ensureBucket(t, open(t, js, cacheIf(t, isCached(i))), cfg)
		s.clients = []*client{{name: fmt.Sprint("db", i)}}
		r.sites = append(r.sites, s)
	}
	r.spreadLatencies()
	t.Cleanup(r.stop)
	for i := range writersPerSite * len(r.sites) {
		r.startWriter(r.sites[i%len(r.sites)], fmt.Sprint("writer", i), newRandom(r.random.Uint64()))
	}
	return r
}

func (r *expiryRun) moveBucket() {
	source := ensureBucket(r.t, kv.New(), r.config)
	p, err := r.write("Move", "moved", longTTL, func(ttl ...kv.PutOption) (uint64, error) {
		return source.Put(r.t.Context(), "moved", nil, ttl...)
	})
	require.NoError(r.t, err)
	db := open(r.t, r.js)
	// A server can still count as offline after the previous fault.
	eventually(r.t, func(context.Context) error { return natskv.Move(patient(r.t), db, source) })
	r.promises = append(r.promises, p)
}

// startWriter starts a writer of a site. Its calls may fail only in the documented ways.
func (r *expiryRun) startWriter(s *site, name string, random *rand.Rand) {
	progress := s.clients[0]
	r.running.Go(func() {
		for i := 0; r.pause(time.Duration(random.Int64N(int64(shortTTL / 2)))); i++ {
			ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
			err := r.rewriteAtDeadline(ctx, s.bucket, fmt.Sprint(name, ".", i), random)
			cancel()
			switch {
			case err == nil:
				progress.successes.Add(1)
			case errors.Is(err, kv.ErrOutcomeUnknown):
				r.mu.Lock()
				r.unknown++
				r.mu.Unlock()
			case errors.Is(err, kv.ErrKeyExists), errors.Is(err, kv.ErrRevisionMismatch):
			default:
				assert.ErrorIs(r.t, err, context.DeadlineExceeded, name)
			}
		}
	})
}

// write makes a call with a TTL, unless the bucket has one.
func (r *expiryRun) write(call, key string, ttl time.Duration, f func(...kv.PutOption) (uint64, error)) (p promise, err error) {
	options := []kv.PutOption{kv.KeyTTL(ttl)}
	if r.config.TTL > 0 {
		options = nil
		ttl = r.config.TTL
	}
	p = promise{call: call, key: key, until: time.Now().Add(ttl)}
	p.revision, err = f(options...)
	return p, err
}

// rewriteAtDeadline gives a new key a value or a delete marker that expires, and writes it again at
// about that time.
func (r *expiryRun) rewriteAtDeadline(ctx context.Context, b *kv.Bucket, key string, random *rand.Rand) error {
	old, err := r.write("the first Put", key, shortTTL, func(ttl ...kv.PutOption) (uint64, error) { return b.Put(ctx, key, nil, ttl...) })
	if err != nil {
		return err
	}
	if r.config.DeleteMarkerTTL > 0 && random.IntN(2) == 0 {
		old.revision, err = b.Delete(ctx, key)
	} else {
		err = old.checkIn(ctx, b)
	}
	if err != nil {
		return err
	}
	time.Sleep(time.Until(old.until) - beforeDeadline + time.Duration(random.Int64N(int64(beforeDeadline+afterDeadline))))
	rewrite := rewrites[random.IntN(len(rewrites))]
	p, err := r.write(rewrite.name, key, longTTL, func(ttl ...kv.PutOption) (uint64, error) { return rewrite.call(ctx, b, old, ttl) })
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.promises = append(r.promises, p)
	r.mu.Unlock()
	time.Sleep(markerDelay)
	if err := p.checkIn(ctx, b); err != nil || random.IntN(4) > 0 {
		return err
	}
	return errorOf(b.Update(ctx, key, nil, p.revision, kv.KeepTTL()))
}

// A writeCall is a way to write a key again.
type writeCall struct {
	name string
	call func(ctx context.Context, b *kv.Bucket, old promise, ttl []kv.PutOption) (uint64, error)
}

var rewrites = []writeCall{
	{"Put", func(ctx context.Context, b *kv.Bucket, old promise, ttl []kv.PutOption) (uint64, error) {
		return b.Put(ctx, old.key, nil, ttl...)
	}},
	{"Create", func(ctx context.Context, b *kv.Bucket, old promise, ttl []kv.PutOption) (uint64, error) {
		return b.Create(ctx, old.key, nil, ttl...)
	}},
	{"Update", func(ctx context.Context, b *kv.Bucket, old promise, ttl []kv.PutOption) (uint64, error) {
		return b.Update(ctx, old.key, nil, old.revision, ttl...)
	}},
	{"Edit", func(ctx context.Context, b *kv.Bucket, old promise, ttl []kv.PutOption) (uint64, error) {
		return b.Edit(ctx, old.key, func(kv.Entry) ([]byte, error) { return []byte("edited"), nil }, ttl...)
	}},
	{"Transact", func(ctx context.Context, b *kv.Bucket, old promise, ttl []kv.PutOption) (uint64, error) {
		return b.Transact(ctx, func(tx *kv.Tx) error {
			e, _ := tx.Get(old.key) // it may have expired
			return errors.Join(tx.Put("log."+old.key, e.Value), tx.Put(old.key, nil, ttl...))
		})
	}},
}

// checkIn returns errWriteLost if a bucket lacks a write that has not expired.
func (p promise) checkIn(ctx context.Context, b *kv.Bucket) error {
	e, err := b.Get(ctx, p.key)
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
		return err
	}
	if e.Revision < p.revision && time.Now().Before(p.until) {
		return fmt.Errorf("%w: %s of %q, revision %d", errWriteLost, p.call, p.key, p.revision)
	}
	return nil
}

// checkPromises stops the writers, and looks for their writes in each cache and in a new one.
func (r *expiryRun) checkPromises() {
	await(r.t, "enough keys are rewritten", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.promises) >= minRewrites || r.t.Failed()
	})
	r.stop()
	fresh := &site{bucket: ensureBucket(r.t, open(r.t, r.js), r.config)}
	r.t.Logf("%d acknowledged rewrites, %d unknown outcomes", len(r.promises), r.unknown)
	ctx := patient(r.t)
	for i, s := range append([]*site{fresh}, r.sites...) {
		catchUp(r.t, s.bucket)
		for _, p := range r.promises {
			if err := p.checkIn(ctx, s.bucket); err != nil {
				r.t.Errorf("site %d, where 0 is the new one: %v\n%s", i, err, r.describe(ctx, p))
			}
		}
	}
}

// describe returns what the leader of the stream holds of a promised write.
func (r *expiryRun) describe(ctx context.Context, p promise) string {
	stream, err := r.js.Stream(ctx, "KV_"+r.bucket)
	if err != nil {
		return err.Error()
	}
	show := func(m *jetstream.RawStreamMsg, err error) string {
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(m.Sequence, " ", m.Subject, " ", m.Time, " ", m.Header)
	}
	return fmt.Sprintf("at its revision: %s\nnewest of its key: %s",
		show(stream.GetMsg(ctx, p.revision)), show(stream.GetLastMsgForSubject(ctx, "$KV."+r.bucket+"."+p.key)))
}

// catchUp waits until a cache has all acknowledged writes.
func catchUp(t *testing.T, b *kv.Bucket) {
	t.Helper()
	_, err := b.Transact(patient(t), func(tx *kv.Tx) error { return errorOf(tx.Get("absent")) })
	require.ErrorIs(t, err, kv.ErrKeyNotFound)
}

// stallAcross calls write shortly before a key with shortTTL expires, and stalls replication until
// the leader's timer has found that key.
func (c *network) stallAcross(t *testing.T, bucket string, created time.Time, write func()) {
	routes := c.Routes(c.Nodes[c.leader(t, bucket)])
	time.Sleep(time.Until(created.Add(shortTTL * 7 / 10)))
	hold(routes)
	var writer sync.WaitGroup
	writer.Go(write)
	time.Sleep(time.Until(created.Add(shortTTL + afterDeadline)))
	for _, link := range routes {
		link.Release()
	}
	writer.Wait()
}

// No client can prevent that a limit marker removes a write whose replication stalls. The server
// acknowledges it to a plain client, but a database notices. A slow machine can miss the moment, so
// both are repeated until they hit it.
func TestLimitMarkerRemovesWriteInFlight(t *testing.T) {
	t.Parallel()
	c, ctx := startNetwork(t, 3), patient(t)
	cfg := kv.Config{Bucket: "b", LimitMarkerTTL: time.Hour}
	ensureBucket(t, open(t, c.js), cfg)
	js := connect(t, c.URL(c.leader(t, cfg.Bucket)))
	b, plain := ensureBucket(t, open(t, js), cfg), plainBucket(t, js, cfg.Bucket)
	keys := 0
	// renew reports whether a key has a value after a renewal.
	renew := func(write func(old promise) error) (exists bool, err error) {
		require.NoError(t, ctx.Err())
		keys++
		old, created := promise{key: fmt.Sprint("k", keys)}, time.Now()
		if old.revision, err = b.Put(ctx, old.key, nil, kv.KeyTTL(shortTTL)); err != nil {
			return true, err
		}
		c.stallAcross(t, cfg.Bucket, created, func() { err = write(old) })
		eventually(t, func(ctx context.Context) error { return errorOf(b.Put(ctx, "behind-the-marker", nil)) })
		return errorOf(b.Get(ctx, old.key)) == nil, err
	}
	for isLost := false; !isLost; {
		exists, err := renew(func(old promise) error { return updatePlain(ctx, plain, old) })
		isLost = err == nil && !exists
	}
	for _, rewrite := range []writeCall{rewrites[0], rewrites[2]} {
		for isNoticed := false; !isNoticed; {
			exists, err := renew(func(old promise) error { return errorOf(rewrite.call(ctx, b, old, nil)) })
			require.True(t, exists || err != nil, "%s: %v", rewrite.name, errWriteLost)
			isNoticed = errors.Is(err, kv.ErrOutcomeUnknown) && !exists
		}
	}
}

func updatePlain(ctx context.Context, b jetstream.KeyValue, old promise) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	return errorOf(b.Update(ctx, old.key, nil, old.revision))
}
