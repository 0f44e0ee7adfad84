package replica

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// If a server has lost a write, its key was empty until its successor, the next message of that key.
// The loss makes no difference unless a message in between, or the successor, has relied on that.

// successors is the part of receipts that finds such messages.
type successors struct {
	awaiting  map[string][]*Receipt // by subject
	lastDoubt uint64                // the last revision that was missed, or whose guard can concern any key
	found     []successor           // in the current batch
}

// A successor is the first message of a subject after a commit.
type successor struct {
	of      *Receipt
	subject string
}

// AwaitSuccessor makes the receipt of an expected commit follow one of its keys, given by its subject.
func (r *Replicator) AwaitSuccessor(id, subject string) {
	rs := &r.receipts
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.awaiting == nil {
		rs.awaiting = map[string][]*Receipt{}
	}
	receipt := rs.open[id]
	receipt.subjects = append(receipt.subjects, subject)
	rs.awaiting[subject] = append(rs.awaiting[subject], receipt)
}

// WasOverwrittenAnyway reports whether the feed has delivered a commit, the successor of its write to a
// subject, and all messages in between, and none of these can have relied on an empty key.
func (r *Replicator) WasOverwrittenAnyway(id, subject string) bool {
	rs := &r.receipts
	rs.mu.Lock()
	defer rs.mu.Unlock()
	receipt := rs.open[id]
	return !receipt.Replaced && slices.Contains(receipt.overwritten, subject)
}

// noteDelivered records a message of the feed, in order of revision.
func (rs *receipts) noteDelivered(revision uint64, m *nats.Msg) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if len(rs.awaiting) == 0 && len(rs.found) == 0 {
		return
	}
	id, _ := commitOf(m.Header)
	own := rs.open[id]
	if own != nil {
		own.last = revision
	}
	if guardsManyKeys(m.Header) {
		rs.lastDoubt = revision
	}
	precedes := func(r *Receipt) bool { return r != own && r.last != 0 }
	rs.stopAwaiting(keyFoundEmpty(m), precedes)
	for _, r := range rs.awaiting[m.Subject] {
		if precedes(r) {
			rs.found = append(rs.found, successor{r, m.Subject})
		}
	}
	rs.stopAwaiting(m.Subject, precedes)
	if batchPlaceOf(m.Header).inside { // a server checks all guards of a batch before it stores any message
		return
	}
	for _, s := range rs.found {
		if rs.lastDoubt <= s.of.last {
			s.of.overwritten = append(s.of.overwritten, s.subject)
		}
	}
	rs.found = nil
}

// guardsManyKeys reports whether a message has a guard of the stream, or of a pattern.
func guardsManyKeys(h nats.Header) bool {
	return h.Get(jetstream.ExpectedLastSeqHeader) != "" || h.Get(jetstream.ExpectedLastMsgIDHeader) != "" ||
		strings.ContainsAny(h.Get(jetstream.ExpectedLastSubjSeqSubjHeader), "*>")
}

// keyFoundEmpty returns the subject that had no message according to a guard, or "".
func keyFoundEmpty(m *nats.Msg) string {
	guard := m.Header.Get(jetstream.ExpectedLastSubjSeqHeader)
	if guard == "" || strings.Trim(guard, "0") != "" {
		return ""
	}
	return cmp.Or(m.Header.Get(jetstream.ExpectedLastSubjSeqSubjHeader), m.Subject)
}

// stopAwaiting removes the receipts of a subject that are settled.
func (s *successors) stopAwaiting(subject string, isSettled func(*Receipt) bool) {
	rest := slices.DeleteFunc(s.awaiting[subject], isSettled)
	if len(rest) == 0 {
		delete(s.awaiting, subject)
		return
	}
	s.awaiting[subject] = rest
}
