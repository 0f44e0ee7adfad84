package kvundo

import (
	"bytes"
	"context"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// An undo, a revert or a rollback copies the headers of the value that it restores, and marks them as
// copied. So it is never a selected write, although it can have the header of the job:
//
//	1 good   [2 bad]   3 typo   4 bad, a copy of 2
//
// Taking 4 for a write of the job would restore the typo. But leaving the key alone would keep the job's
// value, to which nobody has added anything. So the key is treated as if it were still at revision 2,
// and returns to revision 1. A copy with another deadline has added something, and needs a merge.

// hasReturned reports whether the last step of a replay has restored a selected step with its deadline,
// and whether a merge, if one is wanted, would have nothing more to undo.
func (v *survey) hasReturned(r *replay) bool {
	c := r.returnedTo
	if c == nil || c.ownDeadline.Sub(r.last.ownDeadline).Abs() > v.deadlineTolerance() {
		return false
	}
	return !v.selection.Merge || c.before.revision == 0 || bytes.Equal(c.clean, c.before.value)
}

func (v *survey) deadlineTolerance() time.Duration {
	if v.selection.extras.OnServer {
		return onserver.DeadlineTolerance
	}
	return 0
}

// undoCopy gives a key that has returned to a selected step the state before the run of that step.
func (v *survey) undoCopy(ctx context.Context, verdict *Verdict, run *longRun) error {
	t, before := v.trails[verdict.Key], run.replay.returnedTo.before
	now := t.values.last
	var c kv.Change
	switch {
	case before.hasExpiredAt(time.Now()) || !before.ownDeadline.IsZero() && before.ownDeadline.Before(time.Now()):
		return nil
	case before.revision > 0:
		c = kv.Change{Before: before.entry(now), Now: now, Deadline: before.ownDeadline.UTC()}
	case run.isSaved:
		c, _ = t.saved.change(now) // provedRun has ruled out an expiry
	default:
		f, err := v.stateBeforeRun(ctx, verdict.Key, t, v.changeAt)
		if err != nil || f.change == nil || f.change.Now.Revision != now.Revision {
			return err
		}
		c = *f.change
	}
	*verdict = Verdict{Key: verdict.Key, Change: &c, Written: run.replay.lastSelected, Shallow: t.isUnsure}
	verdict.Mixed = before.isPut && !v.selection.Merge // it was written on top of an earlier selected write
	return nil
}

// entry returns the entry of a step, given another one of its key.
func (s step) entry(other kv.Entry) kv.Entry {
	e := kv.Entry{
		Bucket: other.Bucket, Key: other.Key, Value: []byte{}, Operation: kv.Delete,
		Revision: s.revision, Created: time.Unix(0, s.created).UTC(),
	}
	if s.isPut {
		e.Operation = kv.Put
		e.Headers = s.headers
		e.Expires = s.ownDeadline
		setValue(&e, s.value)
	}
	return e
}
