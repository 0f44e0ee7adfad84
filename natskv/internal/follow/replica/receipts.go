package replica

import (
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A Receipt is what the feed has seen since a commit was sent. It decides the outcome of a commit
// whose response is lost.
type Receipt struct {
	After  uint64 // the revision of the cache before the commit was sent
	First  uint64 // the first revision of the commit; 0 if none of its messages was delivered
	Missed uint64 // the longest run of revisions after After that were gone before their delivery

	// Reach is the last revision that can belong to the commit: its newest delivered message, or the
	// end of the missed revisions that directly follow it. It is 0 if First is.
	Reach uint64
	Whole bool // the last message of the commit was delivered

	Replaced bool // the replicator has begun a new cache, so Missed proves nothing

	Next Arrival // the first message since then, of any writer; zero if there is none

	run  span     // the last such run, which can be reported in pieces
	next *Arrival // becomes Next

	// See successors.go:
	last        uint64   // the last revision of the commit that the feed has delivered
	subjects    []string // of AwaitSuccessor
	overwritten []string // those of them that were overwritten anyway
}

// An Arrival is a message that the feed has delivered.
type Arrival struct {
	Revision uint64
	Created  int64
}

// receipts are the Receipts of the commits in progress, by message ID.
type receipts struct {
	mu   sync.Mutex
	open map[string]*Receipt
	next *Arrival // is shared by the receipts that began after the last message
	successors
}

// Expect begins to look for the messages of a commit, until Forget is called. Its batch IDs are id,
// a "-", and any text.
func (r *Replicator) Expect(id string) {
	rs, receipt := &r.receipts, &Receipt{After: r.Revision()}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.open == nil {
		rs.open = map[string]*Receipt{}
	}
	if rs.next == nil {
		rs.next = new(Arrival)
	}
	receipt.next = rs.next
	rs.open[id] = receipt
}

// Receipt returns the receipt of an expected commit.
func (r *Replicator) Receipt(id string) Receipt {
	r.receipts.mu.Lock()
	defer r.receipts.mu.Unlock()
	receipt := *r.receipts.open[id]
	receipt.Next = *receipt.next
	return receipt
}

// Forget undoes Expect.
func (r *Replicator) Forget(id string) {
	rs := &r.receipts
	rs.mu.Lock()
	defer rs.mu.Unlock()
	receipt := rs.open[id]
	delete(rs.open, id)
	for _, subject := range receipt.subjects {
		rs.stopAwaiting(subject, func(other *Receipt) bool { return other == receipt })
	}
}

// arrived records any message.
func (rs *receipts) arrived(a Arrival) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.next != nil {
		*rs.next = a
		rs.next = nil
	}
}

// commitOf returns the ID of a message's commit, and its position there, from 1.
func commitOf(h nats.Header) (id string, position uint64) {
	batch := h.Get(BatchIDHeader)
	if batch == "" {
		return h.Get(jetstream.MsgIDHeader), 1
	}
	id, _, _ = strings.Cut(batch, "-")
	position, _ = strconv.ParseUint(h.Get(BatchSequenceHeader), 10, 64)
	return id, position
}

// delivered records a message with its headers.
func (rs *receipts) delivered(revision uint64, h nats.Header) {
	id, position := commitOf(h)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.open[id]; r != nil {
		r.First = revision + 1 - position
		r.Reach = max(r.Reach, revision, r.run.last) // a tail delivers revisions that the feed has missed
		r.Whole = r.Whole || !batchPlaceOf(h).inside
	}
}

// expects reports whether a message belongs to a commit in progress.
func (rs *receipts) expects(h nats.Header) bool {
	batch, _, _ := strings.Cut(h.Get(BatchIDHeader), "-")
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.open[batch] != nil || rs.open[h.Get(jetstream.MsgIDHeader)] != nil
}

// replaced records that the replicator begins a new cache.
func (rs *receipts) replaced() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.lastDoubt = 0 // the revisions can begin again
	for _, r := range rs.open {
		r.Replaced = true
	}
}

// missed records that the revisions after one and up to last will not be delivered.
func (rs *receipts) missed(after, last uint64) {
	if last <= after {
		return
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.lastDoubt = last
	for _, r := range rs.open {
		if last <= r.After {
			continue
		}
		if after != r.run.last {
			r.run.after = after
		}
		r.run.last = last
		if r.First != 0 && after <= r.Reach {
			r.Reach = max(r.Reach, last)
		}
		r.Missed = max(r.Missed, last-max(r.run.after, r.After))
	}
}
