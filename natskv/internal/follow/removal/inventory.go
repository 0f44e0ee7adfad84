package removal

import (
	"math"
	"slices"
	"time"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
)

// An Inventory lists the revisions of the local bucket, including those that have expired.
type Inventory struct {
	Revisions []uint64          // ascending
	deleted   map[string]uint64 // the marker of each key whose newest revision is one
	Purged    map[string]uint64 // the newest purge marker of each key
}

// InventoryOf lists the revisions of a local bucket up to last. It reads no values.
func InventoryOf(engine seam.Engine, last uint64) *Inventory {
	local := &Inventory{deleted: map[string]uint64{}, Purged: map[string]uint64{}}
	for v := range engine.Held(0) {
		if rule.EndsHistory(v.Op) {
			local.Purged[v.Key] = v.Revision // even after last, it explains absences before it
		}
		if v.Revision > last {
			continue
		}
		local.Revisions = append(local.Revisions, v.Revision)
		if v.Op == store.Put {
			delete(local.deleted, v.Key)
		} else {
			local.deleted[v.Key] = v.Revision
		}
	}
	return local
}

// Expired returns the versions that had expired at a time of the server, in ascending order. They
// include those that the server does not remove silently.
func Expired(engine seam.Engine, by time.Time) (versions []*engine.Version) {
	now := by.UnixNano()
	for v := range engine.Held(0) {
		if at := engine.Expires(v); at != 0 && at <= now {
			versions = append(versions, v)
		}
	}
	return versions
}

// Omit removes the revisions of some versions from the inventory.
func (inv *Inventory) Omit(versions []*engine.Version) {
	omitted := slices.Sorted(slices.Values(RevisionsOf(versions)))
	inv.Revisions = slices.DeleteFunc(inv.Revisions, func(revision uint64) bool {
		_, found := slices.BinarySearch(omitted, revision)
		return found
	})
}

// deletedRange returns the range of revisions that PurgeDeletes can remove. If there are none, to
// is 0.
func (inv *Inventory) deletedRange(engine seam.Engine) (from, to uint64) {
	from = math.MaxUint64
	for key, marker := range inv.deleted {
		from = min(from, slices.Min(append(RevisionsOf(engine.HeldOf(key)), marker)))
		to = max(to, marker)
	}
	return from, to
}

// Between returns the revisions in a range.
func (inv *Inventory) Between(from, to uint64) []uint64 {
	start, _ := slices.BinarySearch(inv.Revisions, from)
	end, _ := slices.BinarySearch(inv.Revisions, to+1)
	return inv.Revisions[start:max(start, end)]
}

// RevisionsOf returns the revisions of versions.
func RevisionsOf(versions []*engine.Version) []uint64 {
	revisions := make([]uint64, len(versions))
	for i, v := range versions {
		revisions[i] = v.Revision
	}
	return revisions
}
