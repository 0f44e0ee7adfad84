package onserver

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/inside"
)

// A server cannot reproduce an entry exactly. It takes a TTL in whole seconds instead of a
// deadline, can raise a short TTL to a minimum, and stores protocol headers with the value. This
// file compares entries in spite of that.

// DeadlineTolerance is by how much a restored deadline can differ from the original: a TTL in whole
// seconds, and the latency of a write.
const DeadlineTolerance = 2 * time.Second

// GetOrMarker is [kv.Bucket.Get], but returns the marker of a deleted key, as a server does.
func GetOrMarker(ctx context.Context, b *kv.Bucket, key string) (kv.Entry, error) {
	e, err := b.Newest(ctx, key)
	if err != nil || e.Operation != kv.Put {
		return e, err
	}
	return b.Get(ctx, key) // Newest omits the value
}

// UserHeaders returns headers without those of the NATS protocol, which depend on how an entry was
// read.
func UserHeaders(headers map[string][]string) map[string][]string {
	headers = maps.Clone(headers)
	maps.DeleteFunc(headers, func(name string, _ []string) bool { return IsReserved(name) })
	return headers
}

// SameHeaders compares the UserHeaders of two revisions.
func SameHeaders(a, b map[string][]string) bool {
	return maps.EqualFunc(UserHeaders(a), UserHeaders(b), slices.Equal)
}

// RemoveInstructions removes the protocol headers that must not be written to a server again.
//
// A NATS server stores headers such as Nats-Expected-Last-Subject-Sequence with the message, and a
// replica copies them into its files. If a rollback sent them back, the server would obey them a
// second time. For example, a value that was written on the condition "the key is at revision 7"
// would be rejected now that the key is at revision 12. Other such headers would start a batch or
// remove messages.
func RemoveInstructions(headers map[string][]string, isDatabase bool) {
	maps.DeleteFunc(headers, func(name string, _ []string) bool { return !CanRewrite(name, isDatabase) })
}

// OwnDeadline returns when an entry of a bucket expires by a TTL of its own, or the zero time. The
// entry shows neither a deadline that follows the end of the bucket's TTL, nor whether its deadline is
// inherited. A write of the value starts that TTL again, so it needs DeadlineIn or DeadlineBefore instead.
func OwnDeadline(e kv.Entry, cfg kv.Config) time.Time {
	if cfg.TTL > 0 && !e.Expires.Before(e.Created.Add(cfg.TTL)) {
		return time.Time{}
	}
	return e.Expires
}

// DeadlineIn returns the own deadline of an entry that was read from b, or the zero time.
func DeadlineIn(b *kv.Bucket, e kv.Entry) time.Time {
	if e.Expires.IsZero() {
		return time.Time{}
	}
	local := inside.KV.EngineOf(b).Engine
	v, _, _ := local.Revision(e.Key, e.Revision)
	switch {
	case v == nil: // it was trimmed since
		return OwnDeadline(e, b.Config())
	case local.Deadline(v) == 0:
		return time.Time{}
	}
	return time.Unix(0, local.Deadline(v)).UTC()
}

// DeadlineBefore returns the own deadline of the earlier value of a change, or the zero time.
func DeadlineBefore(c *kv.Change) time.Time {
	if c.Before.Operation != kv.Put || c.Deadline.Equal(time.Unix(0, engine.Exempt)) {
		return time.Time{}
	}
	return c.Deadline
}

// IsRestored reports whether a key of b is already as close to its earlier state as a server can get.
// That makes a rollback on a server idempotent. effectiveTTL returns the TTL that the bucket applies
// in place of a requested one.
//
// A value with the deadline 15:00:00.4 that is restored at 14:30:00.0 gets a TTL of 1,800 seconds,
// and expires at 15:00:00.0. An exact comparison would list that key again after every rollback.
func IsRestored(c *kv.Change, b *kv.Bucket, effectiveTTL func(time.Duration) time.Duration) bool {
	if c.Before.Operation != c.Now.Operation || !bytes.Equal(c.Before.Value, c.Now.Value) {
		return false
	}
	if !SameHeaders(c.Before.Headers, c.Now.Headers) {
		return false
	}
	want, have := DeadlineBefore(c), DeadlineIn(b, c.Now)
	if want.IsZero() || have.IsZero() {
		return want.IsZero() && have.IsZero()
	}
	// This is the deadline that the present value would have, if its write had been the rollback.
	want = c.Now.Created.Add(effectiveTTL(want.Sub(c.Now.Created)))
	return have.Sub(want).Abs() <= DeadlineTolerance
}
