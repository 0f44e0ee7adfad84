package engine

import (
	"sync/atomic"

	"github.com/revkv/kv/internal/engine/index"
)

// lapses records after which versions a key had no value for a time, because it was deleted or has
// expired. Only open listings need it.
//
// A listing reads a view, but omits a version that expires before the listing reaches it. The
// exception is a key that was renewed, which means written again in time: it has had a value
// throughout, so the listing must include it (renewal.go). A newer value in the index does not
// prove a renewal, because trimming can hide a deletion. With depth 1:
//
//	1 put a, expires at 10      a listing opens
//	2 delete a                  record a lapse after revision 1
//	3 put a                     trims the marker
//
// If the listing reaches a after time 10, revision 3 looks like a renewal of revision 1. The lapse
// shows that it is not, and the listing omits a.
//
// All open listings share one record, so a write costs the same however many there are.
type lapses struct {
	engine   *Engine
	listings atomic.Int32
	after    index.Notes // by version: the oldest revision of a view for which its lapse is certain

	// Engine.mu guards these.
	newestView uint64 // no listing sees a later revision
	lastSkip   uint64 // the engine has skipped no revision since this one
}

// joinLapses returns the record for the listing of a view at a revision. Engine.mu is held.
func (e *Engine) joinLapses(revision uint64) *lapses {
	var l *lapses
	for _, o := range e.observers {
		if shared, ok := o.(*lapses); ok {
			l = shared
		}
	}
	if l == nil {
		l = &lapses{engine: e}
		e.addObserver(l)
	}
	l.listings.Add(1)
	l.newestView = max(l.newestView, revision)
	return l
}

// leaveLapses undoes joinLapses, if the view has called that. It can be repeated.
func (v *View) leaveLapses() {
	if v.settling == nil {
		return
	}
	if l := v.settling.lapses.Swap(nil); l != nil {
		l.listings.Add(-1)
	}
}

func (l *lapses) isDone() bool { return l.listings.Load() == 0 }

func (l *lapses) observe(c *change) {
	if c.incomplete {
		l.lastSkip = c.Newest
	}
	for i := range c.Added {
		v := c.Added[i].Version
		previous := v.Older()
		if previous == nil || v.Since > l.newestView {
			continue
		}
		deadline := l.engine.Expires(previous)
		if !isValue(v) {
			l.note(previous, 0)
		} else if deadline != 0 && deadline <= l.engine.Created(v) {
			l.note(previous, l.lastSkip) // for earlier views, a skipped revision may have been a renewal
		}
	}
}

// note records a lapse after last and the older versions of its key, for the views from a revision.
func (l *lapses) note(last *Version, from uint64) {
	l.after.PruneIfDue(&l.engine.index, 0)
	for x := last; x != nil; x = x.Older() {
		isNew := l.after.Lower(x.Revision, from)
		if !isNew { // nor is it for the older ones
			return
		}
	}
}

// hasLapsed reports whether the key of x is known to have had no value at some time after x.
func (v *View) hasLapsed(x *Version) bool {
	if v.settling == nil {
		return false
	}
	l := v.settling.lapses.Load()
	if l == nil {
		return false
	}
	from, lapsed := l.after.Get(x.Revision)
	return lapsed && from <= v.revision
}
