package gap

import "slices"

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

// Note accounts for a version of a key with a deadline, given that of the version that it follows,
// or 0 if that has none.
func (o *Overwrites) Note(key string, deadline, previous int64) {
	if previous == 0 {
		var l Loss
		l.setKey(key)
		o.Permanent = addBounded(o.Permanent, l)
	} else if previous > deadline {
		o.Until = max(o.Until, previous)
	}
}

// OlderUntil returns the latest deadline of the values that outlive a later version of a key, given
// the revision since which the key exists.
func (o *Overwrites) OlderUntil(key string, since uint64) int64 {
	isKey := func(l Loss) bool { return l.MayMatch(key) }
	if since <= o.Unknown || slices.ContainsFunc(o.Permanent, isKey) {
		return never
	}
	return o.Until
}
