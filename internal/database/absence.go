package database

import (
	"time"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/store"
)

// An Absence says why a key has no value.
type Absence uint8

const (
	// NotExpired means that the key was deleted, or never written.
	NotExpired Absence = iota
	// MaybeExpired means that the bucket cannot tell.
	MaybeExpired
	// Expired means that the value of the key has expired.
	Expired
)

// Absences explains why keys have no value in a view.
type Absences struct {
	b     *Bucket
	view  *engine.View
	notes *expiryNotes // nil if there are none, or they are out of date

	traceless Absence // of a key that has neither a version nor a note
}

// Absences returns the explanations for a view of the bucket. It reads no records.
func (b *Bucket) Absences(view *engine.View) *Absences {
	a := &Absences{b: b, view: view}
	notes := b.expiryNotes.Load()
	if notes != nil && notes.areCurrent(b) {
		a.notes = notes
	}
	if b.mayHaveForgottenExpiry(view) {
		a.traceless = MaybeExpired
	}
	return a
}

// Of returns why a key has no value.
func (a *Absences) Of(key string) Absence {
	last := a.lastVersion(key)
	if a.notes != nil {
		if absence, ok := a.notes.find(key); ok {
			return absence
		}
		if last != nil && last.Revision > a.notes.newest { // only limit markers were written since
			return Expired
		}
	}
	if last == nil {
		return a.traceless
	}
	return a.b.absenceAfter(last)
}

// lastVersion returns the marker of a key, or its expired version if the engine still holds that,
// or else nil.
func (a *Absences) lastVersion(key string) *engine.Version {
	if marker := a.view.Newest(key); marker != nil {
		return marker
	}
	if held := a.b.replica.HeldNewest(key); held != nil && held.Revision <= a.view.Revision() {
		return held
	}
	return nil
}

// absenceAfter returns why a key has no value, given its last version.
func (b *Bucket) absenceAfter(last *engine.Version) Absence {
	switch {
	case last.Op == store.Put:
		return Expired
	case b.resemblesLimitMarker(new(last.Record(nil))):
		return MaybeExpired
	}
	return NotExpired
}

// IsPurge reports whether a record is a purge marker that no expiry can have written.
func (b *Bucket) IsPurge(r *store.Record) bool {
	return r.Operation.Kind() == store.Purge && !b.resemblesLimitMarker(r)
}

// resemblesLimitMarker reports whether v is a limit marker, or a purge with the same lifetime and
// no headers. Their records are equal.
func (b *Bucket) resemblesLimitMarker(v *store.Record) bool {
	cfg := b.Config()
	switch {
	case v.Operation.Kind() != store.Purge || v.Operation&store.HasHeaders != 0 || cfg.LimitMarkerTTL == 0:
		return false
	case v.Deadline != 0:
		return time.Duration(v.Deadline-v.Created) == cfg.LimitMarkerTTL
	}
	// A served directory omits the TTL of a marker if the bucket's TTL cuts it short.
	return b.Source() != nil && cfg.TTL > 0 && cfg.TTL <= cfg.LimitMarkerTTL
}

// mayHaveForgottenExpiry reports whether values are known to expire in the bucket, so that one may
// have left neither a version nor a note. A missing revision alone is no sign of that, because any
// overwrite can remove one.
func (b *Bucket) mayHaveForgottenExpiry(view *engine.View) bool {
	if b.db.IsSnapshot() { // its notes are complete
		return false
	}
	return view.MayExpire() || b.engine.Counters().Expired.Load() > 0
}
