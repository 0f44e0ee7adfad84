package mvcc

import (
	"cmp"
	"slices"

	"github.com/revkv/kv/store"
)

// A key can end without a revision that says so: Erase removes its value, PurgeDeletes its marker, or it expires. A
// follower that has seen the key learns of it in one of three ways:
//
//   - by the deadline of the value that it has, if no later one matters: see [Engine.isAnnounced]
//   - as a [Watcher]: see [Engine.depart]
//   - when it comes back with a position that is too old: see positions.go
//
// A watcher that has not read a removed marker gets it all the same, if it may have delivered the key. So the keys of the
// bucket limit what is kept for it:
//
//	3 put a   5 put b   8 delete a            a exists since 3, and its marker is removed
//	          ^ a watcher at 5 gets 8, one at 2 or 8 needs nothing

// relate sets what a new version says about earlier values of its key, given the version before it. Since is not
// 0 for a limit marker that replaces a value whose end was not announced.
func (e *Engine) relate(v, previous *Version, since uint64) {
	switch {
	case e.loading: // earlier values may have been trimmed
		v.since, v.announced = 1, v.Deadline == 0
	case previous.exists():
		v.since = previous.since
		if e.isAnnounced(previous) {
			ends := e.Expires(previous)
			v.announced = ends != 0 && ends <= e.Expires(v)
		}
	default:
		v.since, v.announced = cmp.Or(since, v.Revision), since == 0
	}
}

// isAnnounced reports whether v, the newest version of a key, expires no earlier than all values of the key before it. Then
// the deadlines tell every follower that the key has ended.
func (e *Engine) isAnnounced(v *Version) bool { return v.announced && v.Revision > e.retimed.Load() }

// isErased reports whether v ends before the deadline that its followers know.
func (e *Engine) isErased(v *Version) bool {
	return v.Op == store.Put && (!e.Expired(v) || v.Revision <= e.retimed.Load())
}

// forget makes positions too old if followers that continue there would miss that keys have ended by a revision, given the
// newest versions of the keys. Engine.mu is held.
func (e *Engine) forget(by uint64, newest ...*Version) {
	for _, v := range newest {
		if e.isErased(v) {
			e.outdate(by + 1)
		} else if v.since < v.Revision {
			e.outdate(v.Revision)
		}
	}
}

// depart is called before keys end without a revision, given their newest versions. When these are dropped, the caller
// calls tell, and then watchers know. A watcher that reads in between reads again. Engine.mu is held.
func (e *Engine) depart(newest ...*Version) (tell func()) {
	ends := make([]end, len(newest))
	for i, v := range newest {
		if ends[i].Version = v; v.Op == store.Put {
			ends[i] = end{&Version{Key: v.Key, Op: store.Purge, Revision: v.Revision, Created: v.Created, since: v.since}, true}
			if e.isErased(v) {
				ends[i].Revision = 0
			}
		}
	}
	e.departures.Add(1)
	return func() {
		if len(e.watchers.open) > 0 {
			for _, end := range ends {
				e.watchers.matching.Match(end.Key, func(w *Watcher) { w.miss(end) })
			}
		}
		e.departures.Add(1)
	}
}

// An end is how a watcher learns that a key is gone: by its marker, or by one that the bucket never had. That has no
// revision if all watchers need it at once.
type end struct {
	*Version
	gone bool // see Event.Gone
}

// miss has the watcher deliver the end of a key, if it may have delivered the key. Engine.mu is held.
func (w *Watcher) miss(e end) {
	switch {
	case w.IgnoreDeletes || w.Log || !w.Patterns.Match(e.Key) || e.Revision > 0 && e.Revision <= w.low.Load():
		return
	case w.Limit > 0: // it has all other versions
		last := len(w.unread.events) - 1
		if e.Revision == 0 && !w.unread.lagging && (last < 0 || w.unread.events[last].Version != e.Version) {
			w.unread.events = append(w.unread.events, Event{Version: e.Version, Gone: true})
		}
	case e.since > w.high.Load():
		return
	default:
		w.missing = append(w.missing, e)
		w.misses.Store(true)
	}
	w.rouse()
}

// rouse has the owner of the watcher call Next.
func (w *Watcher) rouse() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// takeMissing takes the ends behind a position that the watcher has missed, except for those of keys that it cannot have
// delivered, as it has only read up to a revision. Engine.mu is held.
func (w *Watcher) takeMissing(position, read uint64) {
	for _, e := range w.missing {
		if e.since <= read && (e.Revision == 0 || e.Revision > position) {
			w.ends = append(w.ends, e)
		}
	}
	w.missing = nil
	w.misses.Store(false)
	slices.SortStableFunc(w.ends, func(a, b end) int { return cmp.Compare(a.Revision, b.Revision) })
	w.ends = slices.CompactFunc(w.ends, func(a, b end) bool { return a.Version == b.Version }) // several patterns can match a key
}

// endsBefore reports whether the next of the ends that the watcher has missed comes before a version, which can be nil.
func (w *Watcher) endsBefore(v *Version) bool {
	return len(w.ends) > 0 && (v == nil || w.ends[0].Revision < v.Revision)
}

// nextEnd returns that end.
func (w *Watcher) nextEnd() Event {
	end := w.ends[0]
	w.ends = w.ends[1:]
	w.position = max(w.position, end.Revision)
	if !end.gone && end.HasHeaders() {
		if value, ok, err := w.s.Value(end.Version); ok && err == nil {
			return Event{Version: end.Version, Value: value}
		}
	}
	return endEvent(end.Version, w.position, end.gone)
}

// endEvent returns the news that the key of v is gone at a revision, by a marker or without one.
func endEvent(v *Version, revision uint64, gone bool) Event {
	op := v.Op
	if gone {
		op = store.Purge
	}
	return Event{Version: &Version{Key: v.Key, Op: op, Revision: revision, Created: v.Created, Deadline: v.Deadline}, Value: []byte{}, Gone: gone}
}

// knows reports whether the watcher may have delivered the key of v, the next version.
func (w *Watcher) knows(v *Version) bool {
	known := w.position
	if w.behind && !w.History {
		known = w.known
	}
	return v.since <= known && !w.IgnoreDeletes && !w.Log
}

// outlives reports whether the watcher may have delivered a value that does not end with v, the newest version of the
// key, which has expired.
func (w *Watcher) outlives(v *Version) bool { return w.knows(v) && !w.s.isAnnounced(v) }
