package engine

import (
	"cmp"

	"github.com/revkv/kv/internal/engine/gap"
)

// This file tells a copy of a bucket, such as an import or a replica, of earlier evictions.
//
// A copy does not receive the losses of the original. If the configuration says that the bucket
// evicts, the copy assumes that any value may have been evicted: see assumedEviction. Once eviction
// is switched off, the configuration no longer shows it, and the missing revisions do not show
// enough:
//
//	1 put a   2 put b   3 put c   4 put d       revision 4 evicts 1; then eviction is switched off
//
// The copy lacks only revision 1, and would conclude that it knows the state at revision 3, in
// which a still had its value. So the original passes on one number, here 4: the revision before
// which evicted values may have been current.

// EvictedUpTo returns the revision before which evicted values may have been current. It is 0 if the
// configuration shows that the bucket evicts.
func (e *Engine) EvictedUpTo() uint64 { return e.evictedUnder(e.config.Load()) }

func (e *Engine) evictedUnder(c *Config) (upTo uint64) {
	if c.evicts() {
		return 0
	}
	gaps := cmp.Or(e.gaps.Recorded(), new(gap.Gaps)) // currentGaps could wait for a commit
	losses, _ := e.losses(gaps)
	for _, l := range losses {
		if l == gap.Eviction(l.To, l.At) {
			upTo = max(upTo, l.To)
		}
	}
	return upTo
}

// EvictedUpTo is [Engine.EvictedUpTo] for an export of the view. It is also 0 if that revision or a
// later one is missing, because an import then assumes as much.
func (v *View) EvictedUpTo() uint64 {
	next := v.revision + 1
	upTo := min(v.engine.evictedUnder(v.config), next)
	if upTo == 0 {
		return 0
	}
	missing := next - upTo
	for x := range v.Versions() {
		if x.Revision >= upTo {
			missing--
		}
	}
	if missing > 0 {
		return 0
	}
	return upTo
}

// AssumeEvictions is called before Start for an import, with the result of [View.EvictedUpTo].
func (e *Engine) AssumeEvictions(upTo uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	newest := e.index.Published()
	e.gaps.NoteEviction(min(upTo, newest+1), newest, e.clock.now())
}
