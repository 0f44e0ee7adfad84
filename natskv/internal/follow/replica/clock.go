package replica

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
)

// driftDivisor bounds by how much two clocks drift apart: a thousandth of the elapsed time.
const driftDivisor = 1000

// A serverClock estimates the time of the server, by which keys expire. A stream info was stamped
// between its request and its response, so each one confines that time to an interval. The estimate
// stays while it fits, so a late response does not set it back. It errs on the early side, because
// a key must not expire before its deadline.
type serverClock struct {
	mu     sync.Mutex
	at     time.Time     // local; zero before the first observation
	time   time.Time     // the estimate then
	spread time.Duration // how much later the server's time may be
}

// observe takes the timestamp of a response.
func (c *serverClock) observe(stamped, sent, answered time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	earliest, latest := stamped, stamped.Add(answered.Sub(sent))
	elapsed := answered.Sub(c.at)
	oldEarliest := c.time.Add(elapsed)
	oldLatest := oldEarliest.Add(c.spread + elapsed/driftDivisor)
	if fits := !c.at.IsZero() && !oldEarliest.After(latest) && !oldLatest.Before(earliest); fits {
		earliest = later(earliest, oldEarliest)
		latest = earlier(latest, oldLatest)
	}
	c.at = answered
	c.time = earliest
	c.spread = latest.Sub(earliest)
}

// now returns the interval in which the server's time is.
func (c *serverClock) now() (earliest, latest time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	earliest = c.time.Add(time.Since(c.at))
	return earliest, earliest.Add(c.spread)
}

// set makes a local bucket use the estimate.
func (c *serverClock) set(local *kv.Replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	inside.KV.EngineOf(local.Bucket()).SetClock(c.at, c.time.UnixNano())
}

// observeClock updates the estimate of the server's time with the timestamp of a stream info. Until
// the next info, the estimate advances with a local clock:
//
//   - The cache of natskv.OpenCluster (r.isOwned) uses the monotonic clock. If the wall clock were
//     set forwards, keys would expire early, and a key can be a lock that is still held.
//   - A replica of natskv.OpenReplica uses the wall clock, which Round(0) selects. Its machine can be
//     suspended and offline for long, and the monotonic clock can stop while a machine is suspended.
func (r *Replicator) observeClock(info *jetstream.StreamInfo, sent, answered time.Time) {
	if !r.isOwned() {
		answered = answered.Round(0)
	}
	r.clock.observe(info.TimeStamp, sent, answered)
}

// ServerTime returns the interval in which the server's time is. The local bucket uses its
// beginning.
func (r *Replicator) ServerTime() (earliest, latest time.Time) { return r.clock.now() }
