package lease_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
)

const (
	roundTrip = time.Millisecond
	term      = 5 * time.Millisecond // how long a holder works
)

// A locker acquires the key "k".
type locker func(context.Context, jetstream.KeyValue) (release func(context.Context) error, err error)

func currentLocker(ctx context.Context, b jetstream.KeyValue) (func(context.Context) error, error) {
	l, err := lease.Acquire(ctx, b, "k", lease.Options{})
	if err != nil {
		return nil, err
	}
	return l.Release, nil
}

// earlierLocker acts as earlier versions do: after each change it reads the key, and creates it if
// it is free.
func earlierLocker(ctx context.Context, b jetstream.KeyValue) (func(context.Context) error, error) {
	w, err := b.Watch(ctx, "k", jetstream.UpdatesOnly(), jetstream.MetaOnly())
	if err != nil {
		return nil, err
	}
	defer func() { _ = w.Stop() }()
	value := fmt.Appendf(nil, `{"holder":"old","ttl":15000000000,"id":"%p"}`, w)
	for ctx.Err() == nil {
		if _, err := b.Get(ctx, "k"); errors.Is(err, jetstream.ErrKeyNotFound) {
			if revision, err := b.Create(ctx, "k", value); err == nil {
				return func(ctx context.Context) error { return b.Delete(ctx, "k", jetstream.LastRevision(revision)) }, nil
			}
		}
		select {
		case <-w.Updates():
		case <-ctx.Done():
		}
		for range len(w.Updates()) {
			<-w.Updates()
		}
	}
	return nil, ctx.Err()
}

// A contest is the result of contend.
type contest struct {
	requests, deliveries float64 // of all candidates, per handover
	longestWait          int64   // the most handovers during one acquisition
	turns                []int   // of each candidate
	err                  error
}

// contend gives each locker a connection of its own, and lets all repeat: acquire, work, release.
// It must run in a bubble.
func contend(t *testing.T, config jetstream.KeyValueConfig, lockers []locker, handovers int64) contest {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	server := kv.New()
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	config.Bucket = "leases"
	var links []*natskvtest.Link
	var buckets []jetstream.KeyValue
	for range lockers {
		link := natskvtest.NewLink(t, server)
		b, err := link.JetStream().CreateKeyValue(ctx, config)
		require.NoError(t, err)
		links = append(links, link)
		buckets = append(buckets, b)
	}
	traffic := func() (sent, received float64) {
		for _, link := range links {
			stats := link.JetStream().Conn().Stats()
			sent += float64(stats.OutMsgs)
			received += float64(stats.InMsgs)
		}
		return sent, received
	}

	random := rand.New(rand.NewPCG(1, 2))
	varyLatencies := func() { // half of a round trip, give or take a fifth
		for _, link := range links {
			link.SetLatency(roundTrip*2/5 + time.Duration(random.Int64N(int64(roundTrip/5))))
		}
	}
	varyLatencies()

	var done, holders atomic.Int64
	waits, turns, errs := make([]int64, len(lockers)), make([]int, len(lockers)), make([]error, len(lockers))
	takeTurn := func(i int) error {
		before := done.Load()
		release, err := lockers[i](ctx, buckets[i])
		waits[i] = max(waits[i], done.Load()-before)
		if err != nil {
			return err
		}
		if holders.Add(1) != 1 {
			err = errors.New("two holders")
		}
		turns[i]++
		varyLatencies()
		time.Sleep(term)
		if done.Add(1) == handovers {
			cancel()
		}
		holders.Add(-1)
		return errors.Join(err, release(t.Context()))
	}
	sentBefore, receivedBefore := traffic()
	var candidates sync.WaitGroup
	for i := range lockers {
		candidates.Go(func() {
			defer cancel()
			for ctx.Err() == nil {
				if err := takeTurn(i); err != nil && ctx.Err() == nil {
					errs[i] = err
					return
				}
			}
		})
	}
	<-ctx.Done()
	sent, received := traffic()
	candidates.Wait()
	return contest{
		requests:    (sent - sentBefore) / float64(handovers),
		deliveries:  (received - receivedBefore) / float64(handovers),
		longestWait: slices.Max(waits), turns: turns, err: errors.Join(errs...),
	}
}

// BenchmarkContention counts the requests and the received messages per handover, and the handovers
// during the longest wait. Time is simulated.
func BenchmarkContention(b *testing.B) {
	for _, candidates := range []int{2, 16, 100} {
		b.Run(fmt.Sprint("candidates=", candidates), func(b *testing.B) {
			var c contest
			for b.Loop() {
				// A benchmark has no T for a bubble. A zero T serves as long as it reports nothing.
				synctest.Test(new(testing.T), func(t *testing.T) {
					c = contend(t, jetstream.KeyValueConfig{}, slices.Repeat([]locker{currentLocker}, candidates), 300)
				})
				require.NoError(b, c.err)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(c.requests, "requests/handover")
			b.ReportMetric(c.deliveries, "deliveries/handover")
			b.ReportMetric(float64(c.longestWait), "longest-wait")
		})
	}
}

func TestContendedLeaseIsCheapAndFair(t *testing.T) {
	const candidates = 16
	// The value of an uncontended lease, with the condition on a revision of three digits.
	const exactFit = len(`{"holder":"","ttl":15000000000,"id":"JBSWY3DPEHPK3PXPJBSWY3DPEH"}` +
		"NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: 999\r\n\r\n")
	for name, config := range map[string]jetstream.KeyValueConfig{
		"delete markers": {},
		"purge markers":  {LimitMarkerTTL: time.Second},
		"value limit":    {MaxValueSize: int32(exactFit)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := contend(t, config, slices.Repeat([]locker{currentLocker}, candidates), 150)
				require.NoError(t, c.err)
				assert.Less(t, c.requests, 16.0)
				assert.LessOrEqual(t, c.longestWait, int64(5*candidates))
			})
		})
	}
}

func TestNoVersionStarves(t *testing.T) {
	for _, test := range []struct{ earlier, current int }{{1, 2}, {4, 1}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lockers := slices.Concat(slices.Repeat([]locker{earlierLocker}, test.earlier), slices.Repeat([]locker{currentLocker}, test.current))
				c := contend(t, jetstream.KeyValueConfig{}, lockers, 400)
				require.NoError(t, c.err)
				t.Log(c.turns)
				assert.NotContains(t, c.turns, 0)
			})
		})
	}
}
