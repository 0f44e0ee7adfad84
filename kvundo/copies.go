package kvundo

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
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

// rememberSelected records the progress after a selected step, but not its value.
func (r *replay) rememberSelected() {
	if !r.last.isPut {
		return
	}
	if r.afterSelected == nil {
		r.afterSelected = map[[sha256.Size]byte]progress{}
	}
	p := r.progress
	p.last.value = nil
	r.afterSelected[sha256.Sum256(r.last.value)] = p
}

// takeBack returns to the progress after the step that s has copied, if that is known. It reports
// whether s has done nothing else, such as changing the deadline.
func (r *replay) takeBack(s step) bool {
	if !s.isCopy || !s.isPut {
		return false
	}
	p, found := r.afterSelected[sha256.Sum256(s.value)]
	for _, other := range r.afterOthers {
		if !found && other.last.isPut && bytes.Equal(other.last.value, s.value) {
			p, found = other, true
		}
	}
	if !found {
		return false
	}
	r.progress = p
	r.last.value = s.value
	r.last.deadline = s.deadline // the TTL of the bucket has started again
	if p.last.ownDeadline.Sub(s.ownDeadline).Abs() > onserver.DeadlineTolerance {
		return false
	}
	if p.last.isSelected {
		r.returnedTo = &p
	} else {
		r.afterOthers = [2]progress{r.afterOthers[1], r.progress}
	}
	return true
}

// hasReturned reports whether the last step of a replay has restored a selected step, and whether a
// merge, if one is wanted, would have nothing more to undo than a plain rollback.
func (v *survey) hasReturned(r *replay) bool {
	p := r.returnedTo
	return p != nil && (!v.selection.Merge || p.others.revision == 0 && !p.hasUndone || bytes.Equal(p.clean, p.others.value))
}

// undoCopy gives a key that has returned to a selected step the state before the run of that step.
func (v *survey) undoCopy(ctx context.Context, verdict *Verdict, run *longRun) error {
	t, before := v.trails[verdict.Key], run.replay.returnedTo.others
	now := t.values.last
	var c kv.Change
	switch {
	case before.hasExpiredAt(time.Now()) || !before.ownDeadline.IsZero() && before.ownDeadline.Before(time.Now()):
		return nil
	case before.revision > 0:
		c = kv.Change{Before: before.entry(now), Now: now, Deadline: before.ownDeadline.UTC()}
	case run.replay.returnedTo.hasUndone: // the key has expired in between
		return nil
	case run.isSaved:
		c, _ = t.saved.change(now) // provedRun has ruled out an expiry
	default:
		f, err := v.stateBeforeRun(ctx, verdict.Key, t, v.changeAt)
		if err != nil || f.change == nil || f.change.Now.Revision != now.Revision {
			return err
		}
		c = *f.change
	}
	written := cmp.Or(verdict.Written, run.replay.lastSelected)
	*verdict = Verdict{Key: verdict.Key, Change: &c, Written: written, Shallow: t.isUnsure}
	if v.selection.Merge {
		run.replay.addDoubts(verdict)
	}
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
