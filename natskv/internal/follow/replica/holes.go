package replica

import (
	"math"
	"time"

	"github.com/revkv/kv/internal/outer/onserver"
)

const (
	// maxHold is the longest that writes wait behind holes.
	maxHold = time.Second

	// awaitedHold replaces maxHold while a caller waits for its own write.
	awaitedHold = 5 * time.Millisecond

	// silentHold is how long writes wait if nothing else arrives and no request can be made.
	silentHold = 200 * time.Millisecond

	// transitMargin covers the server's time between stamping a message and sending it, which is
	// included in every measured transit time.
	transitMargin = 2 * time.Millisecond

	// transitWindow is how long a measured transit time is trusted, because clocks drift.
	transitWindow = 30 * time.Second

	noHole = math.MaxUint64
)

// A holeTracker decides up to which revision received messages can be applied.
//
// A hole in the revisions is usually a message that was overwritten before its delivery. Until its
// successor arrives, the local bucket would pair an old value of that key with newer values of
// others:
//
//	4 a=1   (5 b=1)   6 c=1   7 b=2      6 and 7 must be applied together
//
// The key in a hole is unknown, but its successor was in the stream when the hole was observed. So
// the state is exact again at any revision that was written after that moment, if no new hole
// precedes it. There are three ways to find such a revision:
//
//   - a message whose timestamp is later than the hole's arrival, which needs no request (observe)
//   - the last revision in a stream info that was requested after the hole (mark and bound)
//   - a query that finds no further message (skip)
//
// A message that reports nothing pending is only a hint: the server uncounts an overwritten message
// before it counts the successor. The tracker falls back on the hint when holes never end, which it
// calls hot, and in a partial replica, where the messages of other keys look like holes.
type holeTracker struct {
	partial bool

	received uint64 // every message up to here has arrived or is gone
	closed   uint64 // the last revision at which no hole was open
	exact    uint64 // the last such revision that is not inside an atomic batch
	released uint64 // the result of the last release
	batches  openBatches

	drained        uint64 // the last message that reported nothing pending
	drainedCreated int64  // its timestamp
	backlog        bool   // the server has announced more messages

	lastCreated int64 // the timestamp of the last message
	lastArrival time.Time
	lastHole    time.Time
	heldSince   time.Time
	hot         bool
	beforeHole  uint64 // the revision before the first hole since mark, or noHole
	transit     windowMin
}

func newHoleTracker(position uint64, partial bool) holeTracker {
	return holeTracker{partial: partial, received: position, closed: position, exact: position, released: position}
}

// observe records a message after t.received.
func (t *holeTracker) observe(d *delivery) {
	t.measureTransit(d.created, d.arrived)
	if t.released == t.received {
		t.heldSince = d.arrived
	}
	leavesBatch := t.batches.id != "" && t.batches.id != d.batch.id
	if leavesBatch && (t.partial || d.revision == t.received+1) {
		t.endBatch() // its last message has another key, or a full server has dropped it
	}
	t.batches.add(t.received, d.revision, d.batch)
	switch {
	case d.revision > t.received+1:
		t.hot = t.hot && d.arrived.Sub(t.lastHole) < maxHold
		t.lastHole = d.arrived
		t.beforeHole = min(t.beforeHole, t.received)
	case t.closed == t.received || t.isAfterLastHole(d.created):
		t.close(d.revision)
	}
	t.received = d.revision
	t.lastArrival = d.arrived
	t.lastCreated = d.created
	t.backlog = d.backlog
	if !d.backlog && !d.batch.inside {
		t.drained = d.revision
		t.drainedCreated = d.created
	}
}

// close records that no hole is open at a revision.
func (t *holeTracker) close(revision uint64) {
	t.closed = max(t.closed, revision)
	if !t.batches.isInside(revision) {
		t.exact = max(t.exact, revision)
	}
}

// endBatch records that no further message of the last batch will arrive.
func (t *holeTracker) endBatch() {
	t.batches.end(t.received)
	t.close(t.closed)
	if !t.backlog {
		t.drained = t.received
		t.drainedCreated = t.lastCreated
	}
}

// endsInBatch reports whether the last revision of a stream is inside a batch, and was written
// before a time of the server: see unfinished.go.
func (t *holeTracker) endsInBatch(last uint64, before int64) bool {
	return last == t.received && t.batches.isInside(last) && t.lastCreated < before
}

// measureTransit records the arrival of anything that the server has stamped. The difference is
// the latency of the link plus the offset of the clocks.
func (t *holeTracker) measureTransit(stamped int64, arrived time.Time) {
	t.transit.add(arrived.UnixNano()-stamped, arrived)
}

// isAfterLastHole reports whether a message was written after the server sent the last hole.
func (t *holeTracker) isAfterLastHole(created int64) bool {
	return created > t.lastHole.UnixNano()-t.transit.value()+int64(transitMargin)
}

// mark notes that a stream info is about to be requested.
func (t *holeTracker) mark() { t.beforeHole = noHole }

// bound closes the holes before mark, given the last revision of that stream info.
func (t *holeTracker) bound(last uint64) {
	if end := min(t.received, t.beforeHole); end >= last {
		t.close(end)
	}
}

// skip advances to last, because the stream holds no message after t.received.
func (t *holeTracker) skip(last uint64) {
	t.received = max(t.received, last)
	t.close(t.received)
	t.backlog = false
}

// release returns the revision up to which messages should be applied.
func (t *holeTracker) release(now time.Time, awaited bool) uint64 {
	held := now.Sub(t.heldSince)
	silent := t.drained == t.received && now.Sub(t.lastArrival) >= silentHold
	upTo := t.exact
	switch {
	case t.exact == t.received || t.released == t.received:
	case held >= maxHold:
		t.hot = true
		upTo = t.received
	case t.partial || t.hot || silent || awaited && held >= awaitedHold:
		upTo = max(t.exact, t.drained)
	}
	t.advance(upTo, now)
	return t.released
}

// advance records that messages have been applied up to a revision, or up to the beginning of the
// atomic batch that it would tear.
func (t *holeTracker) advance(upTo uint64, now time.Time) {
	upTo = t.batches.boundary(upTo)
	if upTo > t.released {
		t.batches.forget(upTo)
		t.released = upTo
		t.heldSince = now
	}
}

// settled returns a revision at which the local bucket reflects every write up to last, where asOf
// is the server's time when last was its last revision. That is an exact revision if there is one.
// Otherwise the consumer must have drained some time later, by when a key in a hole has had many
// chances to be delivered.
func (t *holeTracker) settled(last uint64, asOf int64) (revision uint64, ok bool) {
	if t.exact >= last {
		return t.exact, true
	}
	grace := maxHold
	if t.partial || t.hot {
		grace = onserver.HotGrace
	}
	return t.drained, t.drained >= last && t.drainedCreated > asOf+int64(grace)
}

// A windowMin is the minimum of the samples of the last one to two transitWindows.
type windowMin struct {
	current, previous int64
	since             time.Time
}

func (w *windowMin) add(sample int64, now time.Time) {
	if w.since.IsZero() {
		w.current = sample
	}
	if now.Sub(w.since) > transitWindow {
		w.previous = w.current
		w.current = sample
		w.since = now
	}
	w.current = min(w.current, sample)
}

func (w *windowMin) value() int64 { return min(w.current, w.previous) }
