package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/follow/replica"
	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// A sweep normally sends one purge for each key. It has two problems to solve.
//
// A server executes one purge at a time, and locks the stream for it. One purge per round trip
// would be too slow on a distant server, but hundreds at once would stall all other calls. So
// purges are sent in rounds, whose size, the window, adapts as in congestion control. In the
// background, the window grows from 1 to 4, 16 and so on while a round takes little longer than the
// fastest one, and is halved otherwise. A sweep for which a caller waits uses the largest window at
// once.
//
// The permission to purge is optional, and a server does not respond to a request that it denies.
// Instead of waiting for a timeout in every sweep, a database tests the permission (mayPurge), and
// remembers the result (purgeAccess).

const (
	// The window grows by the factor sweepGrowth, up to maxSweepWindow, while a round takes at most
	// maxRoundFactor times as long as the fastest one. It then fills a slow link, but builds no
	// queue in the server. See BenchmarkExpiringMarkers.
	maxSweepWindow = 128
	sweepGrowth    = 4
	maxRoundFactor = 1.5

	// A denied permission is tested again after a pause that doubles, because the server and the
	// client report each test as an error.
	minDenialPause = time.Second
	maxDenialPause = 30 * time.Second
)

// purgeAccess is what a database knows of its permissions for a sweep.
type purgeAccess struct {
	mu       sync.Mutex
	granted  bool
	pause    time.Duration // after the last denial; 0 unless the last test was denied
	testAt   time.Time
	canWrite bool // as of the last denial
}

// isDenied reports whether the permission to purge was denied, and no new test is due.
func (a *purgeAccess) isDenied() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Now().Before(a.testAt)
}

func (a *purgeAccess) isGranted() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.granted
}

func (a *purgeAccess) allowsWrites() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.canWrite
}

func (a *purgeAccess) grant() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.granted = true
	a.pause = 0
	a.testAt = time.Time{}
}

// forget makes the next sweep test the permission.
func (a *purgeAccess) forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.granted = false
}

// deny records a denial, and reports whether it is the first in a row.
func (a *purgeAccess) deny(canWrite bool) (first bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	first = a.pause == 0
	a.granted = false
	a.canWrite = canWrite
	a.pause = min(max(2*a.pause, minDenialPause), maxDenialPause)
	a.testAt = time.Now().Add(a.pause)
	return first
}

// mayPurge reports whether the database has the permission to purge. A server does not respond to
// a request that it denies, so the test is the first purge of the batch, followed by a ping.
func (x *sweepBatch) mayPurge(ctx context.Context, u urgency) bool {
	b, access := x.bucket, &x.bucket.sweeper.access
	if access.isGranted() {
		return true
	}
	if u == inBackground && access.isDenied() {
		return false
	}
	if x.interruption(ctx) != nil {
		return true // the purges report it
	}
	first := x.markers[0]
	denial := b.remote.findDenialOf(ctx, b.purgeMessage(b.purgeRequest(first.Key, first.Revision)))
	if denial == nil {
		return true
	}
	x.noteDenial(ctx, denial)
	return false
}

// purgeMessage returns a purge that asks for no response.
func (b *bucket) purgeMessage(request jetstream.StreamPurgeRequest) *nats.Msg {
	return &nats.Msg{Subject: replica.APIPrefix(b.remote.js.Options()) + "." + b.purgeAPI(), Data: broker.JSON(request)}
}

// noteDenial records that the database must not purge, and finds out whether it may write.
func (x *sweepBatch) noteDenial(ctx context.Context, denial error) {
	b := x.bucket
	canWrite := b.sweeper.hasWritten.Load() || b.remote.findDenialOf(ctx, newProbe(b.prefix+x.markers[0].Key)) == nil
	if !b.sweeper.access.deny(canWrite) {
		return
	}
	if b.mayRollUp() {
		b.remote.Log.Info("cluster: sweeping expired delete markers by writes", "bucket", b.name, "reason", denial)
		return
	}
	b.remote.Log.Warn("cluster: expired delete markers stay in the stream", "bucket", b.name, "reason", denial)
}

// purgeMarkers erases the keys of the batch up to their markers, which spares every later write. It
// begins no round after batchCtx is done, but waits for as long as responses arrive.
func (x *sweepBatch) purgeMarkers(ctx, batchCtx context.Context, u urgency) (result sweepResult, err error) {
	b := x.bucket
	swept := map[string]uint64{}
	defer func() { b.reportSwept(swept) }()
	window := 1
	if u == forCaller {
		window = maxSweepWindow
	}
	fastest := sweepTimeout
	for rest := x.markers; len(rest) > 0; {
		if err := x.beginRound(batchCtx); err != nil {
			return result, err
		}
		round := rest[:min(window, len(rest))]
		rest = rest[len(round):]
		began := time.Now()
		counts, errs := x.send(ctx, purgesOf(round), sweepTimeout)
		took := time.Since(began)
		for i, v := range round {
			switch {
			case errs[i] != nil:
				err = errs[i]
				continue
			case counts[i] > 0:
				result.erased++
			default:
				result.gone++
			}
			swept[v.Key] = v.Revision
		}
		if err != nil {
			x.noteFailure(ctx, err)
			return result, err
		}
		b.sweeper.access.grant()
		fastest = min(fastest, took)
		if u == forCaller || float64(took) <= maxRoundFactor*float64(fastest) {
			window = min(sweepGrowth*window, maxSweepWindow)
		} else {
			window = max(window/2, 1)
		}
	}
	return result, nil
}

// noteFailure records what a failed purge says about the permission. A missing responder counts as
// a denial, because that is the response if the account does not export the request. After any
// other error, the permission is tested again.
func (x *sweepBatch) noteFailure(ctx context.Context, err error) {
	if errors.Is(err, nats.ErrPermissionViolation) || errors.Is(err, nats.ErrNoResponders) {
		x.noteDenial(ctx, err)
		return
	}
	x.bucket.sweeper.access.forget()
}

// sendEach calls send concurrently for each request, and returns the results in their order.
func sendEach[R, T any](requests []R, send func(R) (T, error)) ([]T, []error) {
	results, errs := make([]T, len(requests)), make([]error, len(requests))
	var running sync.WaitGroup
	for i, r := range requests {
		running.Go(func() { results[i], errs[i] = send(r) })
	}
	running.Wait()
	return results, errs
}
