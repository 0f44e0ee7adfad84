package replica

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// This file interprets the headers with which owners write. Only the replicator of an owner uses it.

const (
	// DeadlineHeader has a deadline that Nats-TTL, in whole seconds, cannot express: in Unix
	// nanoseconds or, after a "+", in nanoseconds after the message. With 0, the revision has no
	// deadline of its own, whatever Nats-TTL says.
	DeadlineHeader = "Revkv-Deadline"
	// TurnHeader names the turn that a commit ends: see Owner.TurnEnded.
	TurnHeader = "Revkv-Turn"
)

// protocolHeaders do not belong to an entry. A revert would otherwise send an old message ID again,
// and be dropped as a duplicate.
var protocolHeaders = [...]string{
	jetstream.MsgIDHeader, jetstream.MsgRollup,
	BatchIDHeader, BatchSequenceHeader, BatchCommitHeader,
	DeadlineHeader, TurnHeader,
}

// protocol holds the effects of the headers of pending messages.
type protocol struct {
	rollups map[uint64]bool // the values and delete markers that remove the history of their key
	turns   []turnEnd
}

// A turnEnd is the TurnHeader of a message.
type turnEnd struct {
	revision uint64
	name     string
}

// takeProtocolHeaders consumes the protocol headers of a message, and returns its DeadlineHeader
// if it has one.
func (a *applier) takeProtocolHeaders(d *delivery) (deadline int64, ok bool) {
	h := d.msg.Header
	a.replicator.receipts.missed(a.gaps.received, d.revision-1)
	if len(h) == 0 {
		return 0, false
	}
	a.replicator.receipts.delivered(d.revision, h)
	if h.Get(jetstream.MsgRollup) == jetstream.MsgRollupSubject && h.Get(operationHeader) != operationPurge {
		if a.rollups == nil {
			a.rollups = map[uint64]bool{}
		}
		a.rollups[d.revision] = true
	}
	if name := h.Get(TurnHeader); name != "" && a.served {
		a.turns = append(a.turns, turnEnd{d.revision, name})
	}
	deadline, ok = deadlineOf(h, d.created)
	for _, name := range protocolHeaders {
		delete(h, name)
	}
	return deadline, ok
}

// deadlineOf returns the DeadlineHeader of a message that was created at a time, if that is valid.
func deadlineOf(h nats.Header, created int64) (deadline int64, ok bool) {
	text := h.Get(DeadlineHeader)
	if text == "" {
		return 0, false
	}
	deadline, err := strconv.ParseInt(text, 10, 64)
	if strings.HasPrefix(text, "+") {
		deadline += created
	}
	return deadline, err == nil && deadline >= 0
}

// addRollups adds the revisions to a part that its rollups remove. Waiting for the next check could
// revive them when the newer revision expires.
func (p *protocol) addRollups(part *kv.ReplicaPart, c *kv.Replica) {
	if len(p.rollups) == 0 {
		return
	}
	earlier := map[string][]uint64{}
	for i := range part.Records {
		r := &part.Records[i]
		if p.rollups[r.Revision] {
			part.Lost = append(part.Lost, c.KeyRevisions(r.Key)...)
			part.Lost = append(part.Lost, earlier[r.Key]...)
			delete(earlier, r.Key)
		}
		earlier[r.Key] = append(earlier[r.Key], r.Revision)
	}
	maps.DeleteFunc(p.rollups, func(revision uint64, _ bool) bool { return revision <= part.Newest })
}

// endTurns reports the turns whose commits have been applied.
func (p *protocol) endTurns(applied uint64, o Owner) {
	p.turns = slices.DeleteFunc(p.turns, func(t turnEnd) bool {
		if t.revision > applied {
			return false
		}
		o.TurnEnded(t.name)
		return true
	})
}

// noteExactness is called before the released revision becomes visible in the served copy.
func (a *applier) noteExactness() {
	inexact, released := &a.replicator.inexact, a.gaps.released
	if released != a.gaps.exact {
		inexact.Store(released)
	} else if released > 0 && inexact.Load() >= released {
		inexact.Store(released - 1)
	}
}
