package mvcc

import (
	"slices"

	"github.com/google/btree"
)

// Overwrites bounds the deadlines of trimmed values that may outlive a later version of their key.
// Without it, the expiry of a renewed session would count as the loss of a permanent value. It is
// saved with the Gaps when the bucket is closed.
type Overwrites struct {
	// UpTo is the newest revision that is accounted for. A log that has more, after a crash or a
	// write by an earlier release, may hold any overwrite.
	UpTo uint64 `json:"up_to"`
	// Unknown is a revision. Keys that existed by then may have had any overwrite.
	Unknown uint64 `json:"unknown,omitempty"`
	// Permanent lists the keys in which a version with a deadline has followed one without. Only
	// Key and Prefix are set.
	Permanent []Loss `json:"permanent,omitempty"`
	// Until is the latest deadline of a version that was followed by an earlier deadline.
	Until int64 `json:"until,omitempty"`
}

// forLog returns a copy of o, which can be nil, for a log that has reached a revision.
func (o *Overwrites) forLog(newest uint64) Overwrites {
	if o == nil || o.UpTo != newest {
		return Overwrites{Unknown: newest}
	}
	next := *o
	next.Permanent = slices.Clone(o.Permanent)
	return next
}

// noteOverwrite accounts for a linked version with a deadline. Engine.mu is held.
func (t *GapTracker) noteOverwrite(v *Version) {
	e, o := t.engine, &t.overwrites
	if e.readOnly != nil { // a followed log omits versions
		o.Unknown = v.Revision
		return
	}
	previous := v.older.Load()
	if v.outlastsOlder || e.loading || !previous.isKept() {
		return
	}
	deadline := e.Expires(previous)
	if deadline == 0 {
		var l Loss
		l.setKey(v.Key)
		o.Permanent = addBounded(o.Permanent, l)
	} else if deadline > e.Expires(v) {
		o.Until = max(o.Until, deadline)
	}
}

// olderUntil returns the latest deadline of the values that outlive a later version of a key, given
// the oldest kept version.
func (o *Overwrites) olderUntil(oldest *Version) int64 {
	isKey := func(l Loss) bool { return l.mayMatch(oldest.Key) }
	if oldest.since <= o.Unknown || slices.ContainsFunc(o.Permanent, isKey) {
		return never
	}
	return o.Until
}

// prune forgets the overwrites that cannot concern the kept versions with deadlines.
func (o *Overwrites) prune(deadlines *btree.BTreeG[*Version]) {
	if deadlines.Len() == 0 {
		*o = Overwrites{}
	}
	if o.Unknown == 0 {
		return
	}
	concerned := false
	deadlines.Ascend(func(v *Version) bool {
		concerned = v.since <= o.Unknown
		return !concerned
	})
	if !concerned {
		o.Unknown = 0
	}
}
