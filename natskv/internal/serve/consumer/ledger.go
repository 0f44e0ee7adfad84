package consumer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/google/btree"
)

// A delivery is an entry that has been delivered but not acknowledged. It is saved as JSON.
type delivery struct {
	Key      string    `json:"-"` // a saved key would outlast its shred
	Revision uint64    `json:"revision"`
	Sequence uint64    `json:"number"` // of its first delivery, among all deliveries of the consumer
	Count    uint64    `json:"count"`  // how often it has been delivered
	Due      time.Time `json:"due"`    // when it joins the redelivery queue; wall clock only, as after a restart

	hasTimer bool      // it is in ledger.timers
	ticket   uint64    // its order in the redelivery queue; 0 while its timer runs
	expires  time.Time // when a TTL removes the entry from the bucket; zero if none does
}

func (d *delivery) isQueued() bool { return d.ticket != 0 }

// serverCount returns the number of deliveries as nats-server counts it outside of a delivery: one
// less than Count, but at least 1.
func (d *delivery) serverCount() uint64 { return max(d.Count, 2) - 1 }

// A deliveryTree is a *btree.BTreeG. As the type of a field, that would be compiled again in every
// package that uses a natskv.Server.
type deliveryTree interface {
	Len() int
	Get(*delivery) (*delivery, bool)
	Min() (*delivery, bool)
	Max() (*delivery, bool)
	ReplaceOrInsert(*delivery) (*delivery, bool)
	Delete(*delivery) (*delivery, bool)
	DeleteMin() (*delivery, bool)
	Ascend(btree.ItemIteratorG[*delivery])
}

// A ledger indexes the deliveries of a consumer. Each one is either unacknowledged, and then in
// timers or in queue, or has exceeded MaxDeliver.
type ledger struct {
	unacked  deliveryTree         // by revision
	timers   deliveryTree         // by Due
	queue    deliveryTree         // by ticket
	exceeded map[uint64]*delivery // by revision

	// These contain the exceeded deliveries too.
	byKey    map[string][]*delivery // in order of revision
	expiring deliveryTree           // by expires, if that is set

	lastTicket uint64
}

// freeNodes is shared, so that the many consumers without acknowledgements allocate no free lists.
var freeNodes = btree.NewFreeListG[*delivery](btree.DefaultFreeListSize)

func newLedger() ledger {
	const degree = 16
	orderedBy := func(less btree.LessFunc[*delivery]) deliveryTree {
		return btree.NewWithFreeListG(degree, less, freeNodes)
	}
	return ledger{
		unacked:  orderedBy(func(a, b *delivery) bool { return a.Revision < b.Revision }),
		timers:   orderedBy(func(a, b *delivery) bool { return isBefore(a.Due.Compare(b.Due), a, b) }),
		queue:    orderedBy(func(a, b *delivery) bool { return a.ticket < b.ticket }),
		expiring: orderedBy(func(a, b *delivery) bool { return isBefore(a.expires.Compare(b.expires), a, b) }),
		exceeded: map[uint64]*delivery{},
		byKey:    map[string][]*delivery{},
	}
}

// isBefore reports whether a precedes b, given the order of their times. Revisions break a tie.
func isBefore(order int, a, b *delivery) bool {
	return order < 0 || order == 0 && a.Revision < b.Revision
}

func compareRevisions(a, b *delivery) int { return cmp.Compare(a.Revision, b.Revision) }

// items returns the contents of a tree in order, so that the caller can change the tree.
func items(tree deliveryTree) []*delivery {
	return slices.Collect(func(yield func(*delivery) bool) { tree.Ascend(yield) })
}

// deleteFrom deletes a delivery from a tree. Most acknowledgements are for the oldest delivery,
// which needs no search (BenchmarkConsumer).
func deleteFrom(tree deliveryTree, d *delivery) {
	if first, _ := tree.Min(); first == d {
		tree.DeleteMin()
		return
	}
	tree.Delete(d)
}

// find returns the unacknowledged delivery of a revision. It tries the oldest first.
func (l *ledger) find(revision uint64) (d *delivery, ok bool) {
	if oldest, ok := l.unacked.Min(); ok && oldest.Revision == revision {
		return oldest, true
	}
	return l.unacked.Get(&delivery{Revision: revision})
}

// add records an unacknowledged delivery. The caller then schedules it.
func (l *ledger) add(d *delivery) {
	l.unacked.ReplaceOrInsert(d)
	ofKey := l.byKey[d.Key]
	i, _ := slices.BinarySearchFunc(ofKey, d, compareRevisions)
	l.byKey[d.Key] = slices.Insert(ofKey, i, d)
	l.setExpiry(d, d.expires)
}

// schedule starts the timer of a delivery, which leaves the queue if it is there.
func (l *ledger) schedule(d *delivery, due time.Time) {
	l.unschedule(d)
	d.Due = due.UTC()
	d.hasTimer = true
	l.timers.ReplaceOrInsert(d)
}

// enqueue moves a delivery to the end of the redelivery queue.
func (l *ledger) enqueue(d *delivery) {
	l.unschedule(d)
	if now := time.Now().UTC(); now.Before(d.Due) {
		d.Due = now // so that it is also due after a restart
	}
	l.lastTicket++
	d.ticket = l.lastTicket
	l.queue.ReplaceOrInsert(d)
}

func (l *ledger) unschedule(d *delivery) {
	if d.isQueued() {
		deleteFrom(l.queue, d)
	}
	if d.hasTimer {
		deleteFrom(l.timers, d)
	}
	d.hasTimer = false
	d.ticket = 0
}

func (l *ledger) setExpiry(d *delivery, expires time.Time) {
	l.expiring.Delete(d)
	d.expires = expires
	if !expires.IsZero() {
		l.expiring.ReplaceOrInsert(d)
	}
}

func (l *ledger) markExceeded(d *delivery) {
	l.unschedule(d)
	l.unacked.Delete(d)
	l.exceeded[d.Revision] = d
}

// remove forgets a delivery, unacknowledged or exceeded.
func (l *ledger) remove(d *delivery) {
	l.unschedule(d)
	deleteFrom(l.unacked, d)
	l.expiring.Delete(d)
	delete(l.exceeded, d.Revision)
	others := slices.DeleteFunc(l.byKey[d.Key], func(other *delivery) bool { return other == d })
	if len(others) == 0 {
		delete(l.byKey, d.Key)
	} else {
		l.byKey[d.Key] = others
	}
}

func (l *ledger) isEmpty() bool { return len(l.byKey) == 0 }

// all returns the unacknowledged deliveries in order of revision, followed by the exceeded ones.
func (l *ledger) all() []*delivery {
	return slices.AppendSeq(items(l.unacked), maps.Values(l.exceeded))
}

// latestDue returns when the last timer expires or has expired, or zero.
func (l *ledger) latestDue() time.Time {
	if d, ok := l.timers.Max(); ok {
		return d.Due
	}
	if d, ok := l.queue.Max(); ok {
		return d.Due
	}
	return time.Time{}
}

// numRedelivered counts the entries that were delivered more than once or have exceeded MaxDeliver.
func (l *ledger) numRedelivered() int {
	n := len(l.exceeded)
	for d := range l.unacked.Ascend {
		if d.Count > 1 {
			n++
		}
	}
	return n
}
