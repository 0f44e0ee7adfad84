package proof

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const (
	// slowTicks is how long the function of a slow call takes. Quick calls are about a tick apart.
	slowTicks = 10

	// slowCalls is the number of calls that each slow client makes.
	slowCalls = 3

	// maxCallTicks is how long a call may take. It allows for waiting behind every slow client many
	// times, and for several reservations to expire.
	maxCallTicks = 200 * slowTicks
)

// ticks are the units of time of the runs. With the longest, a slow function outlasts minLease.
var ticks = []time.Duration{5 * time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond}

// TestProgress runs a random mix of clients (progress_clients_test.go) on one bucket. No client
// conflicts with itself, so every call must succeed within maxCallTicks. The quick clients continue
// until the slow ones have finished, so a call cannot succeed by outlasting the contention.
func TestProgress(t *testing.T) {
	places := map[string]func(t *testing.T, tick time.Duration) *kv.DB{
		"memory":     func(*testing.T, time.Duration) *kv.DB { return kv.New() },
		"files":      func(t *testing.T, _ time.Duration) *kv.DB { return busy["files"](t).DB() },
		"slow fsync": withSlowSync,
	}
	for name, open := range testsize.Only(places, "memory", "slow fsync") {
		t.Run(name, func(t *testing.T) {
			var found findings
			defer found.report(t)
			for i := range max(*runs/30, len(ticks)) {
				seed := *seed + uint64(i)
				tick := ticks[seed%uint64(len(ticks))]
				synctest.Test(t, func(t *testing.T) {
					r := &progressRun{seed: seed, tick: tick, found: &found}
					r.run(t, open(t, tick))
				})
			}
		})
	}
}

// withSlowSync returns a database whose appends take a tick. Its segments are too large to rotate:
// compaction would wait for an fsync on a mutex, and that stops the clock of a bubble.
func withSlowSync(t *testing.T, tick time.Duration) *kv.DB {
	disk := crashfs.New()
	disk.Before(func(c crashfs.Call) {
		if isSegmentSync(c) {
			time.Sleep(tick)
		}
	})
	return openEngine(t, func() (*kv.DB, error) { return kv.Open("db", withKey(kv.FileSystem(disk))...) }).DB()
}

// A progressRun is one run of TestProgress.
type progressRun struct {
	seed  uint64
	tick  time.Duration
	found *findings

	b      *kv.Bucket
	lastID atomic.Uint64
	abort  context.CancelFunc // cancels all calls
}

func (r *progressRun) run(t *testing.T, db *kv.DB) {
	ctx, abort := context.WithCancel(t.Context())
	defer abort()
	r.abort = abort
	rng := rand.New(rand.NewPCG(r.seed, 0))
	var err error
	r.b, err = db.CreateBucket(ctx, kv.Config{Bucket: "b", History: uint8(1 + rng.IntN(3))})
	require.NoError(t, err)
	require.NoError(t, r.fill(ctx))

	var slow, quick sync.WaitGroup
	var finished atomic.Bool
	for _, kind := range clientKinds {
		if rng.IntN(4) == 0 {
			continue
		}
		for range 1 + rng.IntN(2) {
			c := r.newClient(kind, rng, 0)
			quick.Go(func() {
				for !finished.Load() && ctx.Err() == nil {
					c.call(ctx)
				}
			})
		}
		if kind.hasFunction {
			c := r.newClient(kind, rng, slowTicks*r.tick)
			slow.Go(func() {
				for range slowCalls {
					c.call(ctx)
				}
			})
		}
	}
	time.Sleep(slowTicks * r.tick) // the mix may have no slow client
	slow.Wait()
	finished.Store(true)
	quick.Wait()
}

// A client makes calls of one kind, one at a time.
type client struct {
	*progressRun
	kind     clientKind
	rng      *rand.Rand
	workTime time.Duration // of each call of its function
}

func (r *progressRun) newClient(kind clientKind, rng *rand.Rand, workTime time.Duration) *client {
	own := rand.New(rand.NewPCG(r.seed, rng.Uint64()))
	return &client{progressRun: r, kind: kind, rng: own, workTime: workTime}
}

// call pauses for about a tick, and makes one call. If the call takes too long, the run is aborted.
// The call itself has no deadline, because a deadline could resolve a deadlock.
func (c *client) call(ctx context.Context) {
	time.Sleep(c.tick * time.Duration(1+c.rng.IntN(4)) / 2)
	name := c.kind.name
	if c.workTime > 0 {
		name = "slow " + name
	}
	limit := maxCallTicks * c.tick
	watchdog := time.AfterFunc(limit, func() {
		c.found.add(name+" is stuck", c.seed, "no result after %v, with a tick of %v", limit, c.tick)
	})
	defer watchdog.Stop()
	abort := time.AfterFunc(limit+limit/10, c.abort) // later, so that other stuck calls are reported too
	defer abort.Stop()
	err := c.kind.call(c, ctx)
	if err != nil && ctx.Err() == nil {
		c.found.add(name+" fails", c.seed, "%v", err)
	}
}

// work is the time that a function spends between its reads and its writes.
func (c *client) work() { time.Sleep(c.workTime) }
