package kvundo

import (
	"context"

	"github.com/revkv/kv/internal/outer/inside"
)

// A hole in the range can be a selected write, whose data a later write has carried along. A key to
// which such a hole can belong is unsure, and a plan names it. The survey suspects each key whose
// first kept revision in the range follows a hole. With History 2, and a range that begins after 2:
//
//	1 put a   2 put b   [3 put a] (trimmed)   4 put a   5 put a   6 put b   7 put c
//
// Trimming removes the oldest revisions of a key, so the bucket can clear b, which still has its
// state at the first hole, and c, which is new. Only a remains unsure.
//
// Expiry can also remove a revision from the middle of a history, or make a renewed key look new:
//
//	1 put a   2 put b   3 put a   [4 put a] (expired)   5 put a
//
// So any key is unsure too if the engine cannot rule out an expired write: see engine.Renewals.
// A repository that has the holes settles both doubts.

// settleUnsure decides isUnsure as far as the bucket can.
//
// That can take a pass over the bucket, so it looks only at the trails for which matters is true. It
// precedes the scan of a repository, during which the bucket can trim further revisions.
func (v *survey) settleUnsure(ctx context.Context, matters func(*trail) bool) error {
	if v.holes.lastInRange == 0 {
		return nil
	}
	view, err := inside.KV.EngineOf(v.bucket).View(ctx)
	if err != nil {
		return err
	}
	defer view.Close()
	renewals := view.Renewals(max(v.holes.firstInRange, v.firstInRange()), v.holes.lastInRange, v.selection.Since.time)
	for key, t := range v.trails {
		switch {
		case !matters(t):
		case renewals.MayInclude(key):
			t.isUnsure = true
		case t.isUnsure:
			t.isUnsure, err = v.mayBeTrimmed(ctx, key, t)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// firstInRange returns the first revision that can be in the range. The revision of a time can be a
// hole that follows that time.
func (v *survey) firstInRange() uint64 {
	if v.selection.Since.isTime() {
		return v.after
	}
	return v.after + 1
}

// mayBeTrimmed reports whether a hole before the trail of a key can be a trimmed write of that key.
func (v *survey) mayBeTrimmed(ctx context.Context, key string, t *trail) (bool, error) {
	if v.isFirst(key, t.oldest) {
		return false, nil
	}
	start, err := v.pastAt(ctx, max(v.after, v.holes.firstInRange))
	if err != nil {
		return false, err
	}
	// The cache of a cluster can have seen that the key was created after the first hole. That write is
	// not the oldest one of the trail, so later holes belong to the key. A marker ends their data.
	f := start.of(key)
	return !f.isKnown || f.lacksRevision() && t.beginsWithPut, nil
}

// isFirst reports whether it is certain that a revision has created its key.
func (v *survey) isFirst(key string, revision uint64) bool {
	return inside.KV.EngineOf(v.bucket).BeginsAt(key, revision)
}

func anyTrail(*trail) bool { return true }

// isUntouched selects the trails for which isUnsure decides whether their key is named.
func isUntouched(t *trail) bool { return !t.isTouched() }

// mayHideWrite selects the trails of isUntouched, and those whose run follows a write of others in
// the range. A hole before that write can be a selected one, whose data the rollback would restore:
//
//	1 price 9   [2 price 0] (trimmed)   3 price 0, stock 4   [4 price 0, stock 4, swept]
func mayHideWrite(t *trail) bool { return isUntouched(t) || t.oldest < t.run && !t.isMixed }
