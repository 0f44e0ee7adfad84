package replica

import (
	"fmt"
	"sync"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/store"
)

// A database that erases the key of an expired delete marker tells all caches once the server has
// acknowledged it. They drop the key without a request, because reads hide it already. A cache
// that misses the report finds the removal as it finds any other expiry.

// maxSwept bounds the memory of reports while the replicator cannot apply them.
const maxSwept = 1 << 16

// sweptKeys are the reports that have not been applied.
type sweptKeys struct {
	arrived chan struct{} // wakes the control loop

	mu      sync.Mutex
	markers map[string]uint64
}

// Swept reports that the server has erased each key up to its expired delete marker.
func (r *Replicator) Swept(markers map[string]uint64) {
	s := &r.swept
	defer signal(s.arrived)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.markers == nil {
		s.markers = map[string]uint64{}
	}
	for key, revision := range markers {
		if len(s.markers) < maxSwept {
			s.markers[key] = max(s.markers[key], revision)
		}
	}
}

// IsSwept reports whether a marker that the cache still holds is known to be erased.
func (r *Replicator) IsSwept(key string, revision uint64) bool {
	r.swept.mu.Lock()
	defer r.swept.mu.Unlock()
	return r.swept.markers[key] == revision
}

// dropSwept removes the swept keys from the cache.
func (a *applier) dropSwept() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dropSweptLocked()
}

// dropSweptLocked is dropSwept with a.mu held. It does nothing during a count, where a removal
// that follows the stream's count would offset one that the cache has missed.
func (a *applier) dropSweptLocked() error {
	if a.tally != nil || !a.served {
		return nil
	}
	s := &a.replicator.swept
	s.mu.Lock()
	markers := s.markers
	s.markers = nil
	s.mu.Unlock()
	if len(markers) == 0 {
		return nil
	}
	var part kv.ReplicaPart
	for key, revision := range markers {
		held := inside.KV.EngineOf(a.local.Bucket()).HeldOf(key)
		for i, v := range held {
			if v.Revision != revision || !a.isExpiredMarker(v) {
				continue
			}
			for _, erased := range held[:i+1] {
				part.Lost = append(part.Lost, erased.Revision)
			}
		}
	}
	if len(part.Lost) == 0 {
		return nil
	}
	if err := a.local.Apply(&part); err != nil {
		return fmt.Errorf("write to the cache: %w", err)
	}
	return nil
}

// rollUpSwept makes records remove the swept histories of their keys during a count, which then
// takes these for trimmed.
func (a *applier) rollUpSwept(records []store.Replayed) {
	if a.tally == nil || !a.served || !a.replicator.isOwned() {
		return
	}
	seen := map[string]bool{}
	for i := range records {
		r := &records[i]
		newest := inside.KV.EngineOf(a.local.Bucket()).HeldNewest(r.Key)
		if newest == nil || !a.isExpiredMarker(newest) || seen[r.Key] {
			continue
		}
		seen[r.Key] = true
		if a.replicator.IsSwept(r.Key, newest.Revision) {
			a.addRollup(r.Revision)
		}
	}
}

// isExpiredMarker reports whether a version can be the subject of a report.
func (a *applier) isExpiredMarker(v *engine.Version) bool {
	if v.Op != store.Delete || v.Deadline == 0 {
		return false
	}
	_, latest := a.replicator.ServerTime()
	return v.Deadline <= latest.UnixNano()
}
