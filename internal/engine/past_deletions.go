package engine

import (
	"time"

	"github.com/revkv/kv/internal/engine/gap"
	"github.com/revkv/kv/store"
)

// A delete marker can expire between two values of its key. The history then no longer shows that
// the older value had ended:
//
//	1 put a   2 delete a   3 put b   4 put a       at revisions 2 and 3, a had no value
//	1 put a                3 put b   4 put a       after the expiry, its state then is unknown
//
// The engine records that revision 1 ended at 2 (past_ends.go). A log that lacks this record, such
// as an import, has losses instead. They assume that any missing revision in a range was such a
// marker.

// deletions is what a read of the state at a revision needs to know of expired markers.
type deletions struct {
	engine      *Engine
	assumed     gap.List
	lastMissing uint64 // up to that revision; only with assumed losses
}

// mayEnd reports whether an expired marker may lie between the value x and a revision before the next
// kept version of its key. d can be nil.
func (d *deletions) mayEnd(x *Version, revision uint64) bool {
	if d == nil {
		return false
	}
	if marker, ok := d.engine.ends.markers.Get(x.Revision); ok && marker <= revision {
		return true
	}
	if d.lastMissing <= x.Revision || !d.assumed.Covers(x.Key, revision) {
		return false
	}
	return d.lastMissing <= revision || d.engine.lacksAny(x.Revision, revision)
}

// deletionsAt returns the deletions for a read of the view at a revision, or nil if there are none.
func (v *View) deletionsAt(revision uint64) *deletions {
	if !v.hasHistory {
		return nil
	}
	e := v.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	assumed := e.currentDeletions()
	switch {
	case len(assumed) > 0:
		return &deletions{engine: e, assumed: assumed, lastMissing: e.index.LastMissing(0, revision)}
	case e.ends.markers.IsEmpty():
		return nil
	}
	return &deletions{engine: e}
}

// currentDeletions returns the losses of markers that the ends do not cover. Engine.mu is held.
func (e *Engine) currentDeletions() gap.List {
	g := e.gaps.Recorded()
	switch {
	case e.ownsLog():
		return e.gaps.Deletions()
	case g == nil && e.followedLog.Seen().MarkersLinger: // markers have only expired before the log was copied
		copiedAt := e.followedLog.Seen().CopiedAt
		_, copied := e.revisionsAround(time.Unix(0, copiedAt), 0, e.index.Published())
		return e.assumedDeletions(copied, copiedAt)
	case g == nil:
		return e.unrecordedDeletions()
	}
	saved := g.Losses.Active(e.index.Published(), e.lastCreated, e.clock.now()).Deletions()
	if g.Losses.HasDeletions() {
		return saved
	}
	return append(saved, e.unrecordedDeletions()...)
}

// EndOf returns the first revision at which the key of the value x may have been deleted by a marker
// that has expired, or 0.
func (e *Engine) EndOf(x *Version) uint64 {
	if !e.index.HasHistory() {
		return 0
	}
	e.mu.Lock()
	assumed := e.currentDeletions()
	end, _ := e.ends.markers.Get(x.Revision)
	var until uint64 // the next version that will not expire, or else the newest
	for v := range e.index.Newest(x.Key).KeptVersions() {
		if v.Revision <= x.Revision {
			break
		}
		if until == 0 || v.Deadline == 0 {
			until = v.Revision
		}
		if v.Op != store.Delete || end != 0 && end < v.Revision {
			continue
		}
		end = 0
		if e.expiredAt(v, e.clock.now()) {
			end = v.Revision
		}
	}
	e.mu.Unlock()
	if end == 0 || end > until {
		end = until
	}
	for _, l := range assumed {
		if upTo := min(l.To, end); l.MayMatch(x.Key) && l.From < upTo && e.lacksAny(x.Revision, upTo-1) {
			end = max(l.From, e.firstMissing(x.Revision, upTo))
		}
	}
	if end == until {
		return 0
	}
	return end
}

// LacksMarkers reports whether an export of the view omits delete markers that an import could not
// infer from the configuration.
func (v *View) LacksMarkers() bool {
	if !v.hasHistory {
		return false
	}
	e := v.engine
	sees := func(revision uint64) bool {
		x := e.index.At(revision)
		return x != nil && v.snapshot.At(x, revision) == x
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.markersMayHaveExpired(v.openedAt) {
		return false
	}
	for x := range e.expiry.between(0, v.openedAt) {
		if x.Op == store.Delete && v.hadExpired(x) && v.NewestOf(x) != x {
			return true
		}
	}
	for value, marker := range e.ends.markers.All() {
		if marker <= v.revision && sees(value) && !sees(marker) {
			return true
		}
	}
	return len(e.currentDeletions()) > 0
}

// AssumeExpiredMarkers is called before Start for the import of a view with LacksMarkers.
func (e *Engine) AssumeExpiredMarkers() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.gaps.AssumeDeletions(gap.List{gap.AnyDeletion(e.index.Published())})
}

// completeDeletions allows for the markers that have expired in a log of an earlier release, an
// import or a replica.
func (e *Engine) completeDeletions() {
	if e.gaps.HasDeletions() {
		return
	}
	if !e.ends.markers.IsEmpty() { // a replica has seen them
		e.gaps.SetEnds(gap.ListEnds(e.ends.markers.All()), e.clock.now())
	}
	e.gaps.AssumeDeletions(e.unrecordedDeletions())
}

// unrecordedDeletions returns the deletions of a log whose writer has not recorded them. Engine.mu
// is held.
func (e *Engine) unrecordedDeletions() gap.List {
	return e.assumedDeletions(e.index.Published(), e.clock.now())
}

// assumedDeletions returns the deletions up to a revision that may have expired by a time. Engine.mu
// is held.
func (e *Engine) assumedDeletions(newest uint64, until int64) gap.List {
	var upTo uint64
	if e.followedLog != nil { // also after a promotion
		upTo = e.followedLog.Seen().Markers
	}
	if e.markersMayHaveExpired(until) && (e.IsPartial() || e.index.LastMissing(0, newest) > 0) {
		upTo = max(upTo, newest)
	}
	if upTo == 0 {
		return nil
	}
	return gap.List{gap.AnyDeletion(upTo)}
}

// markersMayHaveExpired reports whether the TTL of delete markers can have removed one after a kept
// value by a time. Engine.mu is held.
func (e *Engine) markersMayHaveExpired(until int64) bool {
	ttl := e.config.Load().DeleteTTL
	if ttl == 0 {
		return false
	}
	if e.IsPartial() { // the oldest version may not be loaded
		return true
	}
	oldest := e.index.Oldest()
	return oldest != nil && after(e.Created(oldest), ttl) <= until
}
