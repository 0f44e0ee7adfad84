package cluster

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"
)

// Turns keep a transaction from starving. With retries alone, a function that takes 50 ms never
// commits while another database writes one of its keys every 10 ms. The server has no locks, and a
// lock in a key would cost writes and would have to survive the death of its holder. So databases
// cooperate by advisory leases, which are called turns.
//
// A transaction requests a turn for some keys, or for the bucket, by a core NATS message (one that
// is not stored) to all databases that have the bucket open. Each database keeps the requests in a
// queue of its own. All queues have the same order: by ticket, which is a Lamport clock, and then
// by owner. A turn runs when no earlier turn in the queue overlaps it. It ends with its commit,
// with a second message, or when its lease expires:
//
//	database A                               database B
//	has a second conflict on n
//	requests turn A.4 for n                  queues A.4, which runs at once
//	runs the function again                  delays its next write of n
//	commits, with A.4 in a header            receives that commit, ends A.4, and writes n
//
// A write waits for the one turn that is running when it arrives, never for the queue. So writes
// and turns alternate, and neither starves. A request has no response. If a write of B was already
// under way, A's guard fails once more, and A retries within its turn.
//
// Turns only ensure progress, and correctness never depends on them. If a request is lost, or a
// plain client ignores it, a guard fails.

const (
	// A turn lasts at most minLease plus twice the longest call of its function, up to maxLease.
	minLease = 250 * time.Millisecond
	maxLease = 5 * time.Second

	maxTurnKeys = 256  // a turn for more keys covers the bucket
	maxTurns    = 4096 // further requests of others are ignored
)

// A turn is a lease on some keys. Its exported fields are the message that requests or ends it.
type turn struct {
	Owner  string        `json:"owner"`
	Ticket uint64        `json:"ticket"`
	Lease  time.Duration `json:"lease,omitempty"` // 0 ends the turn
	Keys   []string      `json:"keys,omitempty"`  // sorted; none for the whole bucket

	timer *time.Timer   // nil until it runs
	ended chan struct{} // closed when it leaves the queue
}

func (t *turn) compare(other *turn) int {
	return cmp.Or(cmp.Compare(t.Ticket, other.Ticket), cmp.Compare(t.Owner, other.Owner))
}

func (t *turn) name() string { return t.Owner + "." + strconv.FormatUint(t.Ticket, 10) }

func (t *turn) has(key string) bool {
	_, found := slices.BinarySearch(t.Keys, key)
	return found || len(t.Keys) == 0
}

// overlaps reports whether the turn includes any of the keys. No keys stand for the whole bucket.
func (t *turn) overlaps(keys []string) bool {
	return len(keys) == 0 || slices.ContainsFunc(keys, t.has)
}

// covers reports whether the turn includes all of the keys. No keys stand for the whole bucket.
func (t *turn) covers(keys []string) bool {
	lacks := func(key string) bool { return !t.has(key) }
	return len(t.Keys) == 0 || len(keys) > 0 && !slices.ContainsFunc(keys, lacks)
}

func (t *turn) hasEnded() bool {
	select {
	case <-t.ended:
		return true
	default:
		return false
	}
}

// turns is one database's view of the turns of a bucket.
type turns struct {
	remote *remote
	bucket string

	mu      sync.Mutex
	clock   uint64
	queue   []*turn
	changed chan struct{} // closed and replaced when the queue changes
	closed  bool          // turns end as soon as they are added
}

func newTurns(r *remote, bucket string) *turns {
	return &turns{remote: r, bucket: bucket, changed: make(chan struct{})}
}

// close ends all turns, so that no writer waits for them.
func (q *turns) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for _, t := range q.queue {
		if q.isOwn(t) {
			q.publishEnd(t)
		}
	}
	q.remove(func(*turn) bool { return true })
}

func (q *turns) isOwn(t *turn) bool { return t.Owner == q.remote.id }

// receive takes the message of another database.
func (q *turns) receive(t *turn) {
	slices.Sort(t.Keys)
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.Lease <= 0 {
		q.remove(func(other *turn) bool { return other.compare(t) == 0 })
	} else if len(q.queue) < maxTurns {
		q.add(t)
	}
}

func (q *turns) add(t *turn) {
	t.ended = make(chan struct{})
	if q.closed {
		close(t.ended)
		return
	}
	q.clock = max(q.clock, t.Ticket)
	at, _ := slices.BinarySearchFunc(q.queue, t, (*turn).compare)
	q.queue = slices.Insert(q.queue, at, t)
	q.update()
}

func (q *turns) remove(matches func(*turn) bool) {
	q.queue = slices.DeleteFunc(q.queue, func(t *turn) bool {
		if !matches(t) {
			return false
		}
		if t.timer != nil {
			t.timer.Stop()
		}
		close(t.ended)
		return true
	})
	q.update()
}

// update starts the leases of the turns that can run, and wakes the waiters.
func (q *turns) update() {
	for _, t := range q.queue {
		if t.timer == nil && !q.isBlocked(t) {
			t.timer = time.AfterFunc(min(t.Lease, maxLease), func() { q.expire(t) })
		}
	}
	close(q.changed)
	q.changed = make(chan struct{})
}

// isBlocked reports whether an earlier turn overlaps t, which must be in the queue.
func (q *turns) isBlocked(t *turn) bool {
	first := slices.IndexFunc(q.queue, func(other *turn) bool { return other == t || other.overlaps(t.Keys) })
	return q.queue[first] != t
}

// expire ends a turn after its lease. If the turn belongs to another database, that database may
// have died, so its other turns end too, instead of each delaying the writers for a lease.
func (q *turns) expire(t *turn) {
	if q.isOwn(t) {
		q.end(t)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !t.hasEnded() {
		q.remove(func(other *turn) bool { return other.Owner == t.Owner })
	}
}

func (q *turns) publishEnd(t *turn) {
	q.remote.tellPeers(q.bucket, &turn{Owner: t.Owner, Ticket: t.Ticket})
}

// request queues a turn for sorted keys.
func (q *turns) request(keys []string, lease time.Duration) *turn {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := &turn{Owner: q.remote.id, Ticket: q.clock + 1, Lease: lease, Keys: keys}
	q.add(t)
	if !q.closed {
		q.remote.tellPeers(q.bucket, t)
	}
	return t
}

func (q *turns) end(t *turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !t.hasEnded() {
		q.remove(func(other *turn) bool { return other == t })
		q.publishEnd(t)
	}
}

// committed ends the turn of another database as soon as the cache has its commit. The owner
// publishes the end only after the acknowledgement, so that message arrives a round trip later.
func (q *turns) committed(name string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.remove(func(t *turn) bool { return !q.isOwn(t) && t.name() == name })
}

// await waits until a turn runs or has ended. A running turn can become blocked again if an earlier
// request arrives late, so a commit calls await before each send.
func (q *turns) await(ctx context.Context, t *turn) error {
	for {
		q.mu.Lock()
		blocked, changed := !t.hasEnded() && q.isBlocked(t), q.changed
		q.mu.Unlock()
		if !blocked {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// running returns the first running turn that overlaps keys, or nil.
func (q *turns) running(keys []string) *turn {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, t := range q.queue {
		if t.timer != nil && t.overlaps(keys) {
			return t
		}
	}
	return nil
}

// yield waits for the running turn that a write of keys would disturb.
func (q *turns) yield(ctx context.Context, keys []string) error {
	if t := q.running(keys); t != nil {
		select {
		case <-t.ended:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
