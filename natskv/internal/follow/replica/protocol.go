package replica

import (
	"maps"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/follow/removal"
)

// This file interprets the headers with which owners write.

// readsProtocol reports whether the local bucket obeys these headers. Others show what a plain
// client sees.
func (r *Replicator) readsProtocol() bool { return r.isOwned() || r.opts.AsDatabase }

// TurnHeader names the turn that a commit ends: see Owner.TurnEnded.
const TurnHeader = onserver.TurnHeader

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

// takeProtocolHeaders consumes the protocol headers of a message, and returns its exact deadline
// if it has one.
func (a *applier) takeProtocolHeaders(d *delivery) (deadline int64, ok bool) {
	h := d.msg.Header
	a.replicator.receipts.missed(a.holes.received, d.revision-1)
	a.replicator.receipts.arrived(Arrival{Revision: d.revision, Created: d.created})
	if d.revision > a.holes.received { // not from a tail
		a.replicator.receipts.noteDelivered(d.revision, d.msg)
	}
	if len(h) == 0 {
		return 0, false
	}
	a.replicator.receipts.delivered(d.revision, h)
	if onserver.Header(h).RemovesHistory() && h.Get(operationHeader) != operationPurge {
		a.addRollup(d.revision)
	}
	if name := h.Get(TurnHeader); name != "" && a.served && a.replicator.isOwned() {
		a.turns = append(a.turns, turnEnd{d.revision, name})
	}
	deadline, ok = onserver.Header(h).ExactDeadline(d.created)
	onserver.Header(h).RemoveCommit()
	return deadline, ok
}

// addRollup records that a pending message removes the history of its key.
func (p *protocol) addRollup(revision uint64) {
	if p.rollups == nil {
		p.rollups = map[uint64]bool{}
	}
	p.rollups[revision] = true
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
			part.Lost = append(part.Lost, removal.RevisionsOf(inside.KV.EngineOf(c.Bucket()).HeldOf(r.Key))...)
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

// noteExactness is called before the released revision becomes visible in the served local bucket.
func (a *applier) noteExactness() {
	inexact, released := &a.replicator.inexact, a.holes.released
	if released != a.holes.exact {
		inexact.Store(released)
	} else if released > 0 && inexact.Load() >= released {
		inexact.Store(released - 1)
	}
}
