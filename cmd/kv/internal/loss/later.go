package loss

import (
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	repo "github.com/revkv/kv/internal/outer/repository"
	"github.com/revkv/kv/store"
)

// A Doubt is a reason why the missing keys of a named loss may have been removed on purpose.
// Expiry, eviction, Erase and the compaction of a marker leave no trace in the database.
type Doubt int

const (
	NoDoubt      Doubt = iota
	FromArchive        // an archive shows nothing later
	NoEnd              // the bucket has not ended since the point
	LaterEnd           // the bucket has lived on until Plan.End
	LacksPoints        // some later points are gone or corrupt
	UnsavedSince       // no point has the bucket that the database has now
)

// A lastWrite is the last revision of a key that the points after a state have saved.
type lastWrite struct {
	saved    time.Time
	isMarker bool
	isOld    bool // it is not newer than the state: a restored or imported bucket repeats those
}

// consultLaterPoints moves the missing keys that later points show to be removed to plan.Kept.
// Their last saved revision is a marker, or is in the bucket that the database has now. It also
// sets the fields that describe a doubt.
//
// The absence of a key from a later point proves nothing: "nats stream purge" also causes that.
func (p *planner) consultLaterPoints(plan *Plan, old kv.Status) error {
	life, err := p.lifetimeOf(plan.Bucket)
	if err != nil {
		return err
	}
	writes, coverage, err := p.lastWrites(plan, old)
	if err != nil {
		return err
	}
	plan.End = life.lastEnd() // the points after it have the present bucket
	var stillMissing []string
	for _, key := range plan.Missing {
		w, wasSaved := writes[key]
		switch {
		case !wasSaved, w.isMarker && w.isOld:
		case w.isMarker, w.saved.After(plan.End):
			plan.Kept = append(plan.Kept, key)
			continue
		case !w.isOld:
			plan.Rewritten = append(plan.Rewritten, key)
		}
		stillMissing = append(stillMissing, key)
	}
	plan.Missing = stillMissing
	slices.Sort(plan.Kept)
	if len(plan.Missing) > 0 {
		plan.Doubt = p.doubtOf(plan.Point.Time, life, coverage)
	}
	return nil
}

// lastWrites returns the last revision of each missing key that was saved after the point of a
// plan.
func (p *planner) lastWrites(plan *Plan, old kv.Status) (map[string]lastWrite, *repo.Coverage, error) {
	since := plan.Point.Time
	writes := map[string]lastWrite{}
	coverage, err := p.list(plan.Bucket, since, func(w *repo.Write) {
		if _, isMissing := slices.BinarySearch(plan.Missing, w.Key); !isMissing || !w.Saved.After(since) {
			return
		}
		writes[strings.Clone(w.Key)] = lastWrite{
			saved:    w.Saved,
			isMarker: w.Operation.Kind() != store.Put,
			isOld:    w.Revision <= old.Newest && w.Created <= old.NewestCreated.UnixNano(),
		}
	})
	return writes, coverage, err
}

// doubtOf returns why keys that were in the point saved at since, and are missing now, may have been
// removed on purpose, or NoDoubt.
func (p *planner) doubtOf(since time.Time, life *lifetime, later *repo.Coverage) Doubt {
	switch {
	case life.lastEnd().Before(since):
		return NoEnd
	case life.lastEnd().After(since):
		return LaterEnd
	case p.lacksPointsAfter(since, later):
		return LacksPoints
	case life.isUnsaved:
		return UnsavedSince
	}
	return NoDoubt
}

// lacksPointsAfter reports whether points after a time may be missing or corrupt. A coverage omits
// those that were pruned after a replacement.
func (p *planner) lacksPointsAfter(since time.Time, later *repo.Coverage) bool {
	if len(later.Damage) > 0 || slices.ContainsFunc(later.Missing, func(g repo.Gap) bool { return g.Before.After(since) }) {
		return true
	}
	generations, err := repo.Generations(p.task.Ctx, p.name, p.task.Keys)
	return err != nil || slices.ContainsFunc(generations, func(g repo.Generation) bool { return g.LacksStart && g.First.After(since) })
}
