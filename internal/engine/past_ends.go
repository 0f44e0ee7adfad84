package engine

import (
	"context"

	"github.com/revkv/kv/internal/engine/gap"
	"github.com/revkv/kv/internal/index"
	"github.com/revkv/kv/store"
)

// ends records which values were deleted by markers that expire: see past_deletions.go. The log
// cannot keep such a marker, because it would count towards the history depth. So the ends are saved
// with the Gaps, before the tombstones of their markers.
type ends struct {
	markers  index.Notes // the revision of the first marker after a value
	unlisted bool        // they must be saved before the next append; Engine.mu guards it
}

// lookAhead is how many deadlines a save of the ends anticipates.
const lookAhead = 32 * maxBatch

// noteEnd records the deletion that the expiry of v would hide, which is not the newest version of
// its key. If v is a value, an assumed deletion before it now lasts until the next version.
func (e *Engine) noteEnd(v *Version) {
	if v.Op == store.Put && !e.gaps.Deletions().Covers(v.Key, v.Revision-1) {
		return
	}
	isNew := e.endOlder(v)
	if isNew && !e.journal.volatile {
		isDue := e.gaps.NoteEnd(v.Key, e.clock.now())
		e.ends.unlisted = e.ends.unlisted || isDue
	}
	e.pruneEnds(0)
}

// endOlder records that the kept values before v end with it, and reports whether that is new.
func (e *Engine) endOlder(v *Version) (isNew bool) {
	for x := v.Older(); x != nil; x = x.Older() {
		if !x.IsKept() {
			continue
		}
		if isValue(x) {
			lowered := e.ends.markers.Lower(x.Revision, v.Revision)
			isNew = isNew || lowered
		}
		if x.Deadline == 0 { // it outlasts the older ones, and hides them
			break
		}
	}
	return isNew
}

// updateEnds lists the ends if that is due. It adds those of the markers that expire next, so there
// is one save for each TTL that passes, rather than for each marker.
func (e *Engine) updateEnds() {
	if !e.ends.unlisted {
		return
	}
	left := lookAhead
	for v := range e.expiry.between(0, never) {
		if left == 0 {
			break
		}
		left--
		if v.Op == store.Delete {
			e.endOlder(v)
		}
	}
	e.listEnds()
}

// pruneEnds forgets the ends of the values that are gone, after so many more versions were dropped.
func (e *Engine) pruneEnds(dropped int) {
	if !e.ends.markers.IsEmpty() && !e.IsPartial() {
		e.ends.markers.PruneIfDue(&e.index, dropped)
	}
}

// listEnds hands the ends to the tracker, for its next save. Both locks are held, but Engine.mu not
// during I/O.
func (e *Engine) listEnds() {
	var list gap.EndList
	var changed bool
	err := e.unlocked(func() error {
		e.ends.markers.Prune(&e.index)
		list = gap.ListEnds(e.ends.markers.All())
		changed = !e.gaps.HasEnds(list)
		if !changed {
			return nil
		}
		return e.syncLog(context.Background()) // or a power cut could revive a value without its end
	})
	if err != nil { // the log has failed, and accepts no tombstone either
		return
	}
	e.ends.unlisted = false
	if changed {
		e.gaps.SetEnds(list, e.clock.now())
	}
}

// listFinalEnds is listEnds before the versions are released. Both locks are held.
func (e *Engine) listFinalEnds() {
	isUsed := !e.ends.markers.IsEmpty() || !e.gaps.HasEnds(gap.EndList{})
	if isUsed && e.expiry.started && !e.journal.volatile && !e.IsPartial() && e.writable() == nil {
		e.listEnds()
	}
}

// loadEnds adds the ends in g, which can be nil. Those that its writer has removed remain for the
// views that still see their values.
func (e *Engine) loadEnds(g *gap.Gaps) {
	if g == nil || g.Losses == nil {
		return
	}
	if e.IsPartial() { // it has no view of the past, and cannot prune
		e.ends.markers.Clear()
	}
	if saved := g.Losses.Ends; len(saved) > 0 {
		e.ends.markers.LowerAll(saved.All())
	}
}
