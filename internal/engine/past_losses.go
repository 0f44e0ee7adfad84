package engine

import (
	"cmp"
	"slices"

	"github.com/revkv/kv/internal/engine/gap"
	"github.com/revkv/kv/internal/index"
	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/store"
)

// A rollback must notice every value that was dropped before its deadline. Usually the history of
// the key shows that, by being full. But versions expire, and then the history looks complete, or
// the key is gone. So the engine keeps this invariant:
//
//	A dropped value expires by the horizon of its key's history, or it is part of a gap.Loss.
//
// A loss is saved before the append that drops its value, so a crash leaves nothing to guess. Keys
// whose values expire in the order of their revisions, or never, have no losses. With depth 2:
//
//	write                   history   horizon   loss
//	1 put                   1         never
//	2 put, expires at 10    1 2       never
//	3 put, expires at 20    2 3       10        from 1 to 2, for ever
//	4 put, expires at 30    3 4       20
//
// Histories in this file are oldest first, and include expired versions that are not dropped yet.

// horizon returns the time by which the values before a history expire, except its losses. That is
// the deadline of the oldest value, or of the oldest marker if there is no value.
func (e *Engine) horizon(history []*Version) int64 {
	if isExpiringPurge(history[0]) {
		return 0
	}
	return e.lifetime(history[max(slices.IndexFunc(history, isValue), 0)])
}

// isExpiringPurge reports whether all unexpired values before v are losses. That makes the past of a
// key with a limit marker known.
func isExpiringPurge(v *Version) bool { return v.Deadline != 0 && rule.EndsHistory(v.Op) }

// lifetime is Expires with never in place of 0.
func (e *Engine) lifetime(v *Version) int64 { return cmp.Or(e.Expires(v), never) }

// lossesOf returns the losses, without their key, of the values before the last version of a history
// that expire after a time. They include the values before the history, which expire by a horizon.
func (e *Engine) lossesOf(history []*Version, horizon, after, now int64) (losses []gap.Loss) {
	add := func(from uint64, successor *Version, until int64) {
		if until > after && from < successor.Revision {
			at := min(e.Created(successor), now)
			losses = append(losses, gap.Loss{From: from, To: successor.Revision, At: at, Until: until})
		}
	}
	add(history[0].Since, history[0], horizon)
	for i, v := range history[:len(history)-1] {
		if v.Op == store.Put {
			add(v.Revision, history[i+1], e.lifetime(v))
		}
	}
	return losses
}

// shortHistory is the length of the buffers for histories on the stack.
const shortHistory = 8

// noteWrite records the loss that a planned version causes, given the one that it replaces or nil.
func (e *Engine) noteWrite(v, replaced *Version, now int64) {
	if v.Deadline != 0 {
		e.expiry.used = true // before it is linked, for the later writes of its change
	}
	if !e.expiry.used || replaced == nil || v.Has(index.OutlastsOlder) && !isExpiringPurge(v) {
		return
	}
	e.noteTrim(replaced, v, rule.Trimmed(e.index.Depth(), v.Op, replaced.Kept()), now)
}

// noteTrim records the loss that dropping the oldest versions of a key causes, given its newest one,
// and the one that is added or nil. At least one version remains.
func (e *Engine) noteTrim(newest, added *Version, dropped int, now int64) {
	history := newest.AppendOldest(make([]*Version, 0, shortHistory), dropped)
	before := e.horizon(history)
	if added != nil {
		history = append(history, added)
	}
	after := max(e.horizon(history[dropped:]), now)
	for _, l := range e.lossesOf(history[:dropped+1], before, after, now) {
		e.gaps.AddLoss(newest.Key, l, now)
	}
}

// mayCauseLoss reports whether v may expire before an older value of its key.
func mayCauseLoss(v *Version) bool { return v.Deadline != 0 && !v.Has(index.OutlastsOlder) }

// noteExpiry records what the expiry of v is about to remove.
func (e *Engine) noteExpiry(v, newest *Version) {
	if mayCauseLoss(v) {
		now := e.clock.now()
		history := newest.AppendOldest(make([]*Version, 0, shortHistory), newest.Kept())
		for _, l := range e.lossesByExpiry(v, history, e.currentGapsLocked(), now) {
			e.gaps.AddLoss(v.Key, l, now)
		}
	}
	if v == newest {
		e.gaps.NoteExpiry(v.Key)
	} else {
		e.noteEnd(v)
	}
}

// lossesByExpiry returns the losses that the expiry of v causes. Afterwards the history may look
// complete, and the newest version takes the older ones with it.
func (e *Engine) lossesByExpiry(v *Version, history []*Version, g *gap.Gaps, now int64) []gap.Loss {
	var horizon int64
	if !e.config.Load().isComplete(history, g) {
		horizon = e.horizon(history)
	}
	if v != history[len(history)-1] {
		history = history[:1]
	}
	return e.lossesOf(history, horizon, now, now)
}

// losses returns a copy of the losses of values that have not ended, given the current Gaps, and
// whether the writer has recorded them all.
func (e *Engine) losses(g *gap.Gaps) (list gap.List, complete bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.clock.now()
	if e.ownsLog() {
		return e.gaps.Losses(now), e.gaps.IsComplete()
	}
	saved := g.Losses.Active(e.index.Published(), e.lastCreated, now)
	list = append(saved, e.followedLog.Seen().Losses...).Values(now)
	if g.Losses.IsComplete() {
		return list, true
	}
	return append(list, gap.Eviction(e.assumedEviction(g), e.lastCreated)), false
}

// completeLosses establishes the invariant for a log of an earlier release, an import or a replica.
func (e *Engine) completeLosses() {
	if e.gaps.IsComplete() {
		return
	}
	g, now := e.currentGapsLocked(), e.clock.now()
	if e.expiry.hasDeadlines() {
		var history []*Version
		for newest := range e.index.All() {
			if !newest.IsKept() {
				continue
			}
			history = newest.AppendOldest(history[:0], newest.Kept())
			e.gaps.AddLoss(newest.Key, e.assumedLoss(history, g, now), now)
		}
	}
	e.gaps.NoteEviction(e.assumedEviction(g), e.index.Published(), now)
	e.gaps.SetComplete()
}

// assumedLoss returns what a key may have lost before losses were recorded. In a log of an earlier
// release that is any value, unless Close has left a bound. A followed log does not show where a
// history was cut, so a key with several versions is taken to have had such TTLs before.
func (e *Engine) assumedLoss(history []*Version, g *gap.Gaps, now int64) gap.Loss {
	hasDeadline := func(v *Version) bool { return v.Deadline != 0 }
	if !slices.ContainsFunc(history, hasDeadline) || e.config.Load().isComplete(history, g) {
		return gap.Loss{}
	}
	oldest := history[0]
	until, known := g.Overwrites.Bound(oldest.Key, e.index.Published())
	wasCut := oldest.Since < oldest.Revision && (!hasDeadline(oldest) || mayCauseLoss(oldest))
	switch {
	case !known && (wasCut || len(history) == 1 || rule.EndsHistory(oldest.Op)):
		until = never
	case oldest.Op != store.Put && hasDeadline(oldest):
		until = max(until, e.lifetime(oldest))
	}
	until = min(until, e.config.Load().Expires(e.Created(oldest), 0))
	if until <= max(e.horizon(history), now) {
		return gap.Loss{}
	}
	return gap.Loss{From: 1, To: oldest.Revision, At: min(e.Created(oldest), now), Until: until}
}

// assumedEviction returns the revision up to which a bucket may have evicted before losses were
// recorded, or 0.
func (e *Engine) assumedEviction(g *gap.Gaps) uint64 {
	newest := e.index.Published()
	switch {
	case e.index.At(1).IsKept(), g.IsIntact(newest, e.index.Counts().Values):
		return 0
	case e.config.Load().evicts():
		return newest
	case len(g.Depth) > 1 && g.Depth[0] == g.Depth[1]: // it may have stopped evicting: see gapsAfter
		return g.Depth[0]
	case e.followedLog != nil: // also after a promotion
		return e.followedLog.Seen().Evicted
	}
	return 0
}
