package replica

import (
	"context"
	"time"
)

// This file gives one handle read-your-writes and monotonic reads: after a caller has learned of a
// revision from the server, the local bucket must not answer with an older one.

const (
	// AwaitTimeout limits how long a call that has succeeded on the server waits for the local
	// bucket.
	AwaitTimeout = 5 * time.Second

	// lateAfter is how long a known revision may take to arrive before the waiter asks for a check,
	// which replaces a lost consumer.
	lateAfter = 500 * time.Millisecond
)

// Covers reports whether reads of any key that matches the patterns go to a local bucket, or are
// about to.
//
// A caller that gets false after a request needs no wait. The replicator sets switching before it
// asks for the last revision that a new local bucket must reach, so the local bucket will include
// the result.
func (r *Replicator) Covers(patterns ...string) bool {
	if r.switching.Load() && r.keys.overlaps(patterns) {
		return true
	}
	c := r.served.Load()
	return c != nil && c.keys.overlaps(patterns)
}

// Revision returns the revision that the served local bucket has reached.
func (r *Replicator) Revision() uint64 { return r.snapshot().Revision }

// NewestOf returns the newest revision of a key in the served local bucket, or 0.
func (r *Replicator) NewestOf(key string) uint64 {
	c := r.served.Load()
	if c == nil {
		return 0
	}
	revisions := c.replica.KeyRevisions(key)
	if len(revisions) == 0 {
		return 0
	}
	return revisions[len(revisions)-1]
}

// Await waits until the local bucket holds a revision of a key, or reflects whatever superseded it.
// It makes no request unless the revision is late.
func (r *Replicator) Await(ctx context.Context, key string, revision uint64) error {
	for old := r.awaited.Load(); old < revision; old = r.awaited.Load() {
		r.awaited.CompareAndSwap(old, revision)
	}
	// Passing the revision is not enough: it may have been overwritten before its delivery, by a
	// revision that is still on its way.
	arrived := func(s status) bool {
		return s.Revision >= revision && (s.exact >= revision || r.NewestOf(key) >= revision)
	}
	if arrived(r.snapshot()) {
		return nil
	}
	if !r.gated.Load() {
		soon, cancel := context.WithTimeout(ctx, lateAfter)
		defer cancel()
		if err := r.wait(soon, arrived); err == nil || ctx.Err() != nil {
			return err
		}
	}
	// A check alone proves nothing for a mirror, which can lag behind the stream that takes writes.
	call := r.requestCheck()
	return r.wait(ctx, func(s status) bool {
		return arrived(s) || s.answered >= call && s.Revision >= revision
	})
}
