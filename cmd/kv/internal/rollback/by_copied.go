package rollback

import (
	"bytes"
	"context"
	"slices"

	"github.com/revkv/kv"
)

// A rollback copies the headers of the value that it restores. If two runs of a job with their own
// headers are undone in turn, the first rollback therefore looks like a write of the earlier run:
//
//	1 good   [2 bad, Job: 41]   3 worse, Job: 42   [4 bad, Job: 41]
//
// Undoing revision 4 would restore revision 3, which was just undone. So a key is left alone if a
// selected write follows the write of another job, and repeats the previous selected value.
// Selecting both headers undoes all three writes.

// leaveCopied moves the keys whose run may begin with such a copy from the changes to plan.Copied.
func (v *survey) leaveCopied(ctx context.Context, plan *WriterPlan) error {
	suspects := map[string]bool{}
	for i := range plan.Changes {
		key := plan.Changes[i].Now.Key
		if t := v.trails[key]; t.isMixed && t.hasRival {
			suspects[key] = true
		}
	}
	if len(suspects) == 0 {
		return nil
	}
	long, err := v.surveyLongRuns(ctx, suspects)
	if err != nil {
		return err
	}
	plan.Changes = slices.DeleteFunc(plan.Changes, func(c kv.Change) bool {
		t := long.trails[c.Now.Key]
		if t == nil {
			return false
		}
		// A copy before a write of others does not matter here, because that write is restored.
		steps := t.longRun()
		i := lastCopy(steps)
		if i < 0 || slices.ContainsFunc(steps[i:], step.isOfOthers) {
			return false
		}
		plan.Copied = append(plan.Copied, c.Now.Key)
		return true
	})
	return nil
}

// lastCopy returns the index of the last step that may be a rollback of another job, or -1.
func lastCopy(steps []step) int {
	last := -1
	var previous []byte // the value of the previous selected step
	for i, s := range steps {
		if !s.isSelected {
			continue
		}
		// A rollback copies no headers to a marker, whose value is nil.
		if previous != nil && s.isPut && steps[i-1].isRival && bytes.Equal(s.value, previous) {
			last = i
		}
		previous = s.value
	}
	return last
}
