package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
)

// This file contains the loads of the tests and benchmarks of progress.

const (
	loadLatency = 2 * time.Millisecond // between each database and its server, in each direction
	noiseRate   = 250                  // unrelated writes per second
	hammers     = 8                    // writers that overwrite one key without a pause
)

// A load is concurrent calls on a bucket with the default history, by three databases and a plain
// client. The plain client has less latency.
type load struct {
	tb        testing.TB
	buckets   []*kv.Bucket
	plain     jetstream.KeyValue
	plainConn *nats.Conn

	ctx     context.Context // done when the load stops
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	results map[string]*results // by the name of the calls
}

// results are the results of one kind of call.
type results struct {
	took      []time.Duration // of the calls that succeeded
	longest   time.Duration   // of all calls
	conflicts []error
	scheduled int // by atRandom, including the skipped calls
}

// A testbed is where loads run.
type testbed interface {
	// clients returns a connection for each of three databases, and one for the plain client.
	clients(tb testing.TB, latency time.Duration) (databases []jetstream.JetStream, plain jetstream.JetStream)
}

func (c *network) clients(tb testing.TB, latency time.Duration) (databases []jetstream.JetStream, plain jetstream.JetStream) {
	for _, n := range c.Nodes {
		js, link := connectOverLink(tb, n)
		link.Delay(latency)
		databases = append(databases, js)
	}
	return databases, c.js
}

// A bubbleTestbed is one server in a synctest bubble, where only its links take time.
type bubbleTestbed struct{ server nats.InProcessConnProvider }

func (b bubbleTestbed) clients(tb testing.TB, latency time.Duration) (databases []jetstream.JetStream, plain jetstream.JetStream) {
	for range 3 {
		databases = append(databases, connectWithLatency(tb, b.server, latency))
	}
	// Without any latency, a writer that never pauses would stop the clock.
	return databases, connectWithLatency(tb, b.server, latency/2)
}

func newLoad(tb testing.TB, bed testbed) *load { return newLoadAt(tb, bed, loadLatency) }

func newLoadAt(tb testing.TB, bed testbed, latency time.Duration) *load {
	l := &load{tb: tb, results: map[string]*results{}}
	cfg := kv.Config{Bucket: rand.Text()}
	databases, plain := bed.clients(tb, latency)
	tb.Cleanup(func() { deleteBucket(tb, plain, cfg.Bucket) })
	for _, js := range databases {
		l.buckets = append(l.buckets, ensureBucket(tb, open(tb, js), cfg))
	}
	l.plain = plainBucket(tb, plain, cfg.Bucket)
	l.plainConn = plain.Conn()
	l.ctx, l.cancel = context.WithCancel(context.Background())
	tb.Cleanup(l.stop)
	return l
}

func (l *load) stop() {
	l.cancel()
	l.running.Wait()
}

// of returns a copy of the results so far, with sorted durations.
func (l *load) of(name string) results {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := *l.resultsOf(name)
	r.took = slices.Sorted(slices.Values(r.took))
	return r
}

// resultsOf requires l.mu.
func (l *load) resultsOf(name string) *results {
	if l.results[name] == nil {
		l.results[name] = new(results)
	}
	return l.results[name]
}

// measure makes a call and records its result.
func (l *load) measure(name string, call func() error) {
	began := time.Now()
	err := call()
	took := time.Since(began)
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.resultsOf(name)
	r.longest = max(r.longest, took)
	switch {
	case err == nil:
		r.took = append(r.took, took)
	case errors.Is(err, kv.ErrConflict):
		r.conflicts = append(r.conflicts, err)
	case l.ctx.Err() == nil && !errors.Is(err, kv.ErrOutcomeUnknown):
		assert.NoError(l.tb, err, name)
	}
}

// repeat makes one call after the other.
func (l *load) repeat(name string, pause time.Duration, call func() error) {
	l.running.Go(func() {
		for ; l.ctx.Err() == nil; time.Sleep(pause) {
			l.measure(name, call)
		}
	})
}

// atRandom starts calls at random times, without waiting for earlier calls. It skips a call while
// the calls of a whole second are outstanding, so that a slow machine can keep up.
func (l *load) atRandom(name string, perSecond int, call func(i int) error) {
	random, outstanding := newRandom(*seed), make(chan struct{}, perSecond)
	l.running.Go(func() {
		for i, due := 0, time.Now(); l.ctx.Err() == nil; i++ {
			due = due.Add(time.Duration(random.ExpFloat64() * float64(time.Second) / float64(perSecond)))
			time.Sleep(time.Until(due))
			l.schedule(name)
			select {
			case outstanding <- struct{}{}:
				l.running.Go(func() {
					l.measure(name, func() error { return call(i) })
					<-outstanding
				})
			default:
			}
		}
	})
}

func (l *load) schedule(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resultsOf(name).scheduled++
}

// transact repeats a transaction in every database. The calls of database 0 are named "NAME0".
func (l *load) transact(name string, pause time.Duration, f func(*kv.Tx) error) {
	for i, b := range l.buckets {
		l.repeat(fmt.Sprint(name, i), pause, func() error { return errorOf(b.Transact(l.ctx, f)) })
	}
}

// putPlain ignores errors, because the plain client is not under test.
func (l *load) putPlain(key string) error {
	ctx, cancel := context.WithTimeout(l.ctx, plainTimeout)
	defer cancel()
	_, _ = l.plain.Put(ctx, key, nil)
	return nil
}

// A noise is writes of keys that no transaction uses. Its calls are named "noise".
type noise struct {
	name  string
	start func(*load)
}

func noiseKey(i int) string { return fmt.Sprint("noise.", i%1000) }

var (
	steadyPuts = noise{"puts", func(l *load) {
		l.atRandom("noise", noiseRate, func(i int) error { return errorOf(l.buckets[i%len(l.buckets)].Put(l.ctx, noiseKey(i), nil)) })
	}}
	hammer = noise{"hammer", func(l *load) {
		for i := range hammers {
			l.repeat("noise", 0, func() error { return errorOf(l.buckets[i%len(l.buckets)].Put(l.ctx, noiseKey(0), nil)) })
		}
	}}
	plainPuts = noise{"plain-puts", func(l *load) {
		l.atRandom("noise", noiseRate, func(i int) error { return l.putPlain(noiseKey(i)) })
	}}
	plainHammer = noise{"plain-hammer", func(l *load) {
		for range hammers {
			l.repeat("noise", 0, func() error { return l.putPlain(noiseKey(0)) })
		}
	}}
)
