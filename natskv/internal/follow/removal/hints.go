package removal

import (
	"slices"
	"sync"
	"time"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/seam"
)

// maxHints bounds the memory of hints while no check succeeds.
const maxHints = 1024

// A hint says where to look for removals. A wrong or lost hint only costs traffic.
type hint struct {
	last map[string]uint64 // for each pattern, the revision up to which its keys were purged
	at   time.Time
}

// Hints are those that no check has used or made obsolete. They are safe for concurrent use.
type Hints struct {
	mu      sync.Mutex
	waiting []hint
}

// Add tells the next check that the keys that match each pattern have probably been purged up to
// its revision in last. It keeps the map.
func (h *Hints) Add(last map[string]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(last) > 0 && len(h.waiting) < maxHints {
		h.waiting = append(h.waiting, hint{last, time.Now()})
	}
}

// forgetBefore drops the hints that preceded a time.
func (h *Hints) forgetBefore(t time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting = slices.DeleteFunc(h.waiting, func(old hint) bool { return old.at.Before(t) })
}

// take drops all hints, and returns the versions of a local bucket that they name.
func (h *Hints) take(engine seam.Engine) (named []*engine.Version) {
	h.mu.Lock()
	taken := h.waiting
	h.waiting = nil
	h.mu.Unlock()
	for _, hint := range taken {
		for pattern, last := range hint.last {
			named = append(named, matching(engine, pattern, last)...)
		}
	}
	return named
}

// matching returns the versions of the keys that match a pattern, up to a revision.
func matching(engine seam.Engine, pattern string, last uint64) (versions []*engine.Version) {
	parsed, fault := subject.ParseForeign(pattern)
	if fault != "" {
		return nil
	}
	candidates := engine.Held(0)
	if parsed.Exact {
		candidates = slices.Values(engine.HeldOf(pattern))
	}
	for v := range candidates {
		if v.Revision > last {
			break
		}
		if parsed.Match(v.Key) {
			versions = append(versions, v)
		}
	}
	return versions
}
