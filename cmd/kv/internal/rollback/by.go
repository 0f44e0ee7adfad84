package rollback

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/subject"
)

// The range of a faulty job also contains the correct writes of other clients. A rollback by writer
// therefore undoes only the revisions with the job's header. These are in brackets below, and the
// range begins after revision 4:
//
//	key  revisions        result
//	a    1, [5], [9]      gets the value of revision 1
//	b    2, 6, [7]        gets the value of revision 6
//	c    [8]              is deleted
//	d    3, [10], 12      is left alone and named
//	e    4, 11            is neither changed nor named
//	f    13, [14 delete]  gets the value of revision 13
//
// Filtering the plan of the range would not do. It returns b to revision 2, and lacks f, which has
// no value in either state. So each key goes back to a revision of its own: the one before its run.

// A WriterPlan is the plan of a rollback by writer. Its Spared is never nil.
type WriterPlan struct {
	Plan
	// Unknown has the keys whose state before their run cannot be proved, in ascending order.
	Unknown []string
	// Mixed has the changed keys whose earlier state follows another write of the same writer, so
	// that it can hold that writer's data.
	Mixed []string
}

// Plan returns the changes that undo the run of each key. b is the local bucket through which
// target is read. If no write has the header, the error is a [*NoWriterError].
func (s *Selection) Plan(ctx context.Context, target backend.Bucket, b *kv.Bucket) (plan WriterPlan, err error) {
	v, err := s.survey(ctx, b, func(key string) bool { return strings.HasPrefix(key, s.Prefix) && subject.Match(s.Pattern, key) })
	if err == nil && s.Repository != "" {
		err = v.addSaved(ctx)
	}
	if err != nil {
		return plan, err
	}
	if !v.hasSelected {
		return plan, &NoWriterError{Writer: s.By, Others: v.headers.ranking(1), IsIncomplete: !v.isComplete}
	}
	plan.Spared = &Spared{By: s.By}
	plan.Changes = make([]kv.Change, 0, len(v.trails))
	var trimmed []kv.Entry // the newest revisions of the keys for which the history does not suffice
	for _, key := range slices.Sorted(maps.Keys(v.trails)) {
		now, err := v.planKey(ctx, &plan, key)
		if err != nil {
			return plan, err
		}
		if now != nil {
			trimmed = append(trimmed, *now)
		}
	}
	if err := v.planSaved(ctx, &plan, target, trimmed); err != nil {
		return plan, err
	}
	if _, isRemote := target.(*backend.Remote); isRemote {
		plan.Changes = withoutRestored(plan.Changes, target)
	}
	sort.Slice(plan.Changes, func(i, j int) bool { return plan.Changes[i].Now.Key < plan.Changes[j].Now.Key })
	for i := range plan.Changes {
		if c := &plan.Changes[i]; c.Before.Operation == kv.Put && v.trails[c.Now.Key].isMixed {
			plan.Mixed = append(plan.Mixed, c.Now.Key)
		}
	}
	if v.isComplete {
		return plan, nil
	}
	// A hole can be the writer's deletion of a key that is gone.
	for _, revision := range v.beginnings() {
		p, err := v.pastAt(ctx, revision)
		if err != nil {
			return plan, err
		}
		plan.Spared.Unnamed = plan.Spared.Unnamed || p.gone
	}
	return plan, nil
}

// planKey adds a key to the plan. If the bucket does not know its earlier state, it returns the
// newest revision instead.
func (v *survey) planKey(ctx context.Context, plan *WriterPlan, key string) (trimmed *kv.Entry, err error) {
	t := v.trails[key]
	if t.run == 0 { // the newest revision is not selected, so the key stays
		if t.isTouched {
			plan.Spared.record(key, t.newest)
		} else if t.isUnsure {
			plan.Spared.Unsure = append(plan.Spared.Unsure, key)
		}
		return nil, nil
	}
	f, err := v.stateBeforeRun(ctx, key, t)
	switch {
	case err != nil:
		return nil, err
	case f.isKnown && f.change == nil: // the run has changed nothing
		return nil, nil
	case f.isKnown && f.change.Now.Revision == t.newest:
		plan.Changes = append(plan.Changes, *f.change)
		return nil, nil
	}
	now, err := backend.Local{Bucket: v.bucket}.GetOrMarker(ctx, key)
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
		return nil, err
	}
	if now.Revision != t.newest { // the key was written since the survey
		plan.Spared.record(key, now.Revision)
		return nil, nil
	}
	return &now, nil
}
