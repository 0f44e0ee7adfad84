package engine

import (
	"cmp"

	"github.com/revkv/kv/internal/engine/gap"
)

// While a bucket evicts, a copy of it assumes that any value may have been evicted: see
// assumedEviction. Once the bucket has stopped, only its losses show that, so a copy must be told.

// EvictedUpTo returns the revision before which evicted values may have been current. It is 0 if the
// configuration shows that the bucket evicts.
func (e *Engine) EvictedUpTo() uint64 { return e.evictedUnder(e.config.Load()) }

func (e *Engine) evictedUnder(c *Config) (upTo uint64) {
	if c.evicts() {
		return 0
	}
	gaps := cmp.Or(e.gaps.Recorded(), new(gap.Gaps)) // inferred ones would wait for a commit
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
