package removal

import (
	"slices"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
)

// A Trimmer works out which revisions the records of one part trim, before the part is applied.
type Trimmer struct {
	Engine seam.Engine
	Depth  int // of the stream's histories

	// Presumed is nil unless a revision can expire in the middle of a history. The server then has
	// room for a write, while the engine would trim a revision that the server retains.
	Presumed *Presumed

	// Lost lists the expired revisions that the part must remove to make that room.
	Lost []uint64

	retained map[string][]uint64 // the history of each key after the records so far
}

// Add accounts for the next record, which trims like the operation op. It also reports whether the
// record trims a revision because the history is full.
func (t *Trimmer) Add(r *store.Record, op store.Operation) (g Growth, wasFull bool) {
	history, seen := t.retained[r.Key]
	if !seen {
		history = RevisionsOf(t.Engine.HeldOf(r.Key))
	}
	isFull := func() bool { return !rule.EndsHistory(op) && rule.Trimmed(t.Depth, op, len(history)) > 0 }
	if t.Presumed != nil && isFull() {
		expired := expiredAmong(t.Engine, history[1:], r.Created)
		t.Presumed.add(t.Engine.HeldAt(expired...))
		t.Lost = append(t.Lost, expired...)
		history = slices.DeleteFunc(history, func(revision uint64) bool { return slices.Contains(expired, revision) })
	}
	trimmed := rule.Trimmed(t.Depth, op, len(history))
	if t.retained == nil {
		t.retained = map[string][]uint64{}
	}
	t.retained[r.Key] = append(history[trimmed:], r.Revision)
	return Growth{Revision: r.Revision, Created: r.Created, Trimmed: history[:trimmed]}, isFull()
}

// expiredAmong returns those of some revisions that a server removes by a time.
func expiredAmong(local seam.Engine, revisions []uint64, at int64) []uint64 {
	isDue := func(v *engine.Version) bool { return v.Deadline != 0 && v.Deadline <= at }
	if !slices.ContainsFunc(local.HeldAt(revisions...), isDue) {
		return nil
	}
	isOther := func(revision uint64) bool { return !slices.Contains(revisions, revision) }
	return slices.DeleteFunc(RevisionsOf(local.ExpiredBy(at)), isOther)
}
