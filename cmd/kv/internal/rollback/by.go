package rollback

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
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
// Filtering the plan of the range would not do. It returns b to revision 2, and lacks f, which has no
// value in either state. So each key goes back to a revision of its own: the one before its run.

// A WriterPlan is the plan of a rollback by writer. Its Spared is never nil.
type WriterPlan struct {
	Plan
	// Unknown has the keys whose state before their run cannot be proved, in ascending order.
	Unknown []string
	// Mixed has the changed keys whose earlier state follows another write of the same writer, so that
	// it can hold that writer's data.
	Mixed []string
}

// Plan returns the changes that undo the run of each key. b is the local bucket through which target
// is read. If no write has the header, the error is a [*NoWriterError].
func (s *Selection) Plan(ctx context.Context, target backend.Bucket, b *kv.Bucket) (plan WriterPlan, err error) {
	v, err := s.survey(ctx, b)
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
	slices.SortFunc(plan.Changes, func(a, b kv.Change) int { return strings.Compare(a.Now.Key, b.Now.Key) })
	for i := range plan.Changes {
		if key := plan.Changes[i].Now.Key; v.trails[key].isMixed {
			plan.Mixed = append(plan.Mixed, key)
		}
	}
	plan.Spared.Unnamed, err = v.mayLackKeys(ctx)
	return plan, err
}

// planKey adds a key to the plan. If the bucket does not know its earlier state, it returns the newest
// revision instead.
func (v *survey) planKey(ctx context.Context, plan *WriterPlan, key string) (trimmed *kv.Entry, err error) {
	t := v.trails[key]
	if t.run == 0 {
		if t.isTouched {
			plan.Spared.record(key, t.newest)
		} else if t.isUnsure {
			plan.Spared.Unsure = append(plan.Spared.Unsure, key)
		}
		return nil, nil
	}
	c, isKnown, err := v.changeOfRun(ctx, key, t)
	switch {
	case err != nil:
		return nil, err
	case isKnown && c == nil:
		return nil, nil
	case isKnown && c.Now.Revision == t.newest:
		plan.Changes = append(plan.Changes, *c)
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

// changeOfRun is changeSince for the state before the run of a key, according to the bucket alone.
//
// The bucket proves the state right before the first kept revision of the run. That is the wrong one
// if a hole hides a marker, and nothing tells who has written that marker:
//
//	1 put a   2 delete a (gone)   [3 put a]      a looks new, but the job may have deleted it
//	1 put a   [2 put a]   3 delete a (gone)   [4 put a]      the run may begin at 4
func (v *survey) changeOfRun(ctx context.Context, key string, t *trail) (c *kv.Change, isKnown bool, err error) {
	c, isKnown, err = v.changeSince(ctx, key, t.run-1)
	if !isKnown {
		return nil, false, err
	}
	for _, revision := range t.resumed {
		step, isKnown, err := v.changeSince(ctx, key, revision-1)
		if !isKnown || step != nil && step.Before.Revision == 0 {
			return nil, false, err
		}
	}
	hasPredecessor := t.followsMarker || c != nil && c.Before.Revision > 0
	firstHole := max(v.holes.firstInRange, v.after)
	if hasPredecessor || v.holes.firstInRange == 0 || firstHole >= t.run {
		return c, true, nil
	}
	if c == nil && v.hasValue(ctx, key) { // the run has written the same value again
		return nil, true, nil
	}
	if t.oldest < t.run || t.saved.beginsBefore(t.run) {
		return nil, false, nil
	}
	// The bucket reports removed keys only for a revision before which it lacks a write.
	for _, revision := range []uint64{v.after, firstHole} {
		earlier, isKnown, err := v.changeSince(ctx, key, revision)
		if !isKnown || earlier != nil && earlier.Before.Operation == kv.Put {
			return nil, false, err
		}
	}
	return c, true, nil
}

func (v *survey) hasValue(ctx context.Context, key string) bool {
	newest, err := v.bucket.Newest(ctx, key)
	return err == nil && newest.Operation == kv.Put
}

// mayLackKeys reports whether the writer may have removed keys that no trail names.
func (v *survey) mayLackKeys(ctx context.Context) (bool, error) {
	if v.isComplete {
		return false, nil
	}
	_, err := v.bucket.ChangesSince(ctx, v.Pattern, v.after, kv.Prefix(v.Prefix), kv.AnyKey(), kv.Limit(1))
	if trimmed, ok := errors.AsType[*kv.TrimmedError](err); ok {
		return trimmed.Gone, nil
	}
	return false, err
}
