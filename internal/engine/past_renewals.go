package engine

import (
	"time"

	"github.com/revkv/kv/internal/engine/index"
)

// A rollback by writer must name each key that a faulty job may have written. Expiry can hide such a
// write while the data lives on, because a client has renewed the key:
//
//	1 put a, expired   2 put a by the job, expired   3 put a, which edits 2   4 put b
//
// The histories of a and b look alike: each has one version, and is complete as far as reads of the
// past are concerned. Version.Since tells them apart, but it is not stored. So after a load, any
// key whose first kept version follows a missing revision may be like a.
//
// To name all those keys would make the report of a rollback useless wherever a busy key trims
// revisions. The bucket therefore records the shortest life of a value that has expired while its
// key lived on. A missing revision that is younger than that has not expired. In a bucket that has
// no such record, none has.

// noteLife is called before the expired version v is dropped, given the newest version of its key.
func (e *Engine) noteLife(v, newest *Version) {
	created, expires := e.Times(v)
	if isValue(v) && expires < e.lifetime(newest) {
		e.gaps.NoteLife(time.Duration(expires - created))
	}
}

// shortestLife returns [gap.Losses.ShortestLife]. A witness has it from annotations.
func (e *Engine) shortestLife() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.ownsLog():
		return e.gaps.ShortestLife()
	case e.isWitness():
		return e.followedLog.Seen().ShortestLife
	}
	if saved := e.gaps.Recorded().Losses; saved != nil {
		return saved.ShortestLife
	}
	return 0
}

// Renewals finds the keys that have outlived a write in a range of revisions.
type Renewals struct {
	view        *View
	after, last uint64 // the range
	expiredUpTo uint64 // later missing revisions of the range are too young to have expired
	deletions   *deletions
}

// Renewals returns the Renewals of the revisions from first to last. None of them was written before
// the time since, which can be zero.
func (v *View) Renewals(first, last uint64, since time.Time) *Renewals {
	r := &Renewals{view: v, after: first - 1, last: last, deletions: v.deletionsAt(last)}
	life := v.engine.shortestLife()
	if latest := time.Unix(0, v.openedAt).Add(-life); life > 0 && !since.After(latest) {
		_, r.expiredUpTo = v.engine.revisionsAround(latest, 0, v.revision)
	}
	return r
}

// MayInclude reports whether a key may have had a write in the range that has expired, and that a
// later version has replaced.
func (r *Renewals) MayInclude(key string) bool {
	if r.expiredUpTo == 0 && r.deletions == nil && !r.view.MayExpire() {
		return false
	}
	var next *Version
	for x := range r.view.versionsFrom(r.view.newest(key)) {
		if next != nil && (r.isExpired(x) || r.mayLackBetween(x, next)) {
			return true
		}
		if x.Revision <= r.after {
			return false
		}
		next = x
	}
	return next != nil && r.mayLackBefore(next)
}

// isExpired reports whether x is in the range, and has expired without being dropped yet.
func (r *Renewals) isExpired(x *Version) bool {
	return r.after < x.Revision && x.Revision <= r.last && r.view.expired(x)
}

// mayLackBetween reports whether a write of the range may have expired between two adjacent versions
// of a key. After a value, that would have left an end.
func (r *Renewals) mayLackBetween(previous, next *Version) bool {
	upTo := min(next.Revision-1, r.last)
	if isValue(previous) {
		return r.deletions.mayEnd(previous, upTo) && r.lacksAny(previous.Revision, upTo)
	}
	return r.lacksAny(previous.Revision, min(upTo, r.expiredUpTo))
}

// mayLackBefore is mayLackBetween for the oldest version of a key.
func (r *Renewals) mayLackBefore(oldest *Version) bool {
	after := oldest.Since - 1
	if oldest.Has(index.SinceIsProved) { // an annotation calls a key new after such an expiry too
		after = 0
	}
	return r.lacksAny(after, min(oldest.Revision-1, r.expiredUpTo))
}

// lacksAny is Engine.lacksAny within the range.
func (r *Renewals) lacksAny(after, upTo uint64) bool {
	after, upTo = max(after, r.after), min(upTo, r.last)
	return after < upTo && r.view.engine.lacksAny(after, upTo)
}
