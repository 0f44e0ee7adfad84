package copies

import (
	"errors"
	"fmt"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/outer/repository"
)

// An UnprovedError means that a repository cannot prove the state at a time.
type UnprovedError struct {
	Time   time.Time
	Point  time.Time // the last one before it
	Flag   string    // that has named the time, without its dashes
	reason string
}

func (e *UnprovedError) Error() string {
	return fmt.Sprintf("the repository cannot prove the state at %s: %s", ui.ExactTime(e.Time), e.reason)
}

// FindTime opens the state that some keys had at a time, even between two points. The last point up
// to that time would not do, because a rollback to it also undoes the good writes that followed it.
// If the state is unknown, the error is an *UnprovedError.
//
// Two times select a point without proof: "now", which asks for the newest point, and a time after
// which the bucket has ended, because no point can have its last writes.
func (r *Reader) FindTime(keys Selection, at moment.Moment) (Backup, error) {
	if at.IsNow {
		return r.FindBackup(keys.Repository, keys.Bucket, &at)
	}
	defer func() { r.Point = &at }() // for the advice of NoteExpired
	r.awaitPoint(keys.Repository, at.Time)
	point, err := r.openPoint(keys.Repository, at.Time)
	if early, ok := errors.AsType[*repo.NoPointError](err); ok && !early.First.IsZero() {
		return r.findBeforeFirstPoint(keys, at.Time, early)
	}
	if err != nil {
		return Backup{}, err
	}
	base, err := pointBackup(keys.Repository, keys.Bucket, point)
	if err != nil || point.Time.Equal(at.Time) {
		return base, err
	}
	return r.findAfter(base, keys, at.Time)
}

// awaitPoint waits for the point that follows a time of the last few seconds. A script can roll back
// a failed job sooner than the running backup saves that point. Errors are left to the next read.
func (r *Reader) awaitPoint(name string, at time.Time) {
	const patience = 5 * time.Second // a backup usually saves a point each second
	for at.Before(time.Now()) && time.Since(at) < patience {
		newest, err := repo.Newest(r.task.Ctx, name, r.task.Keys)
		if err != nil || !newest.Time.Before(at) {
			return
		}
		select {
		case <-r.task.Ctx.Done():
			return
		case <-time.After(patience / 50):
		}
	}
}

// findAfter is FindTime for a time after the point base.
func (r *Reader) findAfter(base Backup, keys Selection, at time.Time) (Backup, error) {
	unproved := func(reason string) error {
		return &UnprovedError{Time: at, Point: base.Saved(), Flag: "at", reason: reason}
	}
	s := r.NewWindow(keys, 0)
	s.Base = base.Saved()
	sequel, err := base.point.ListSequel(r.task.Ctx, keys.Bucket, at, func(w *repo.Write) error {
		s.addByTime(w, at)
		return nil
	})
	switch {
	case err != nil:
		return base, RepositoryError(keys.Repository, err)
	case !sequel.HadBucket && s.lastSaved == 0: // reading it reports the missing bucket
		return base, nil
	case sequel.HasEnded:
		r.task.UI.Remarkf("Note: bucket %s was deleted, recreated or restored after %s, which is its last saved state.", keys.Bucket, base.Title)
		return base, nil
	case sequel.Time.IsZero():
		return base, unproved("no later point continues the bucket")
	}
	if !sequel.HadBucket { // it was created since, so only the next point can supply it
		s.Base = time.Time{}
	}
	s.BaseNewest = sequel.Base
	s.revision = max(s.revision, sequel.Base)
	s.Next = sequel.Time
	s.nextNewest = sequel.Newest
	s.checkVague()
	switch continues := s.continuesBase(nil); {
	case sequel.Newest == sequel.Base, continues && len(s.states) == 0:
		return base, nil
	case continues:
		return r.AtRevision(base, s.revision, s.states)
	}
	source, err := s.Open(nil)
	if errors.Is(err, ErrLostWrite) {
		return source, unproved(err.Error())
	}
	return source, err
}

// findBeforeFirstPoint is FindTime for a time that only the history in the first point can reach. If
// it does not, the error is early.
func (r *Reader) findBeforeFirstPoint(keys Selection, at time.Time, early *repo.NoPointError) (Backup, error) {
	s := r.NewWindow(keys, 0)
	query := repo.Query{Bucket: keys.Bucket}
	errListed := errors.New("the first point is listed")
	_, err := repo.ListWrites(r.task.Ctx, keys.Repository, r.task.Keys, query, func(w *repo.Write) error {
		if !w.Saved.Equal(early.First) {
			return errListed
		}
		s.addByTime(w, at)
		return nil
	})
	if err != nil && err != errListed {
		return Backup{}, RepositoryError(keys.Repository, err)
	}
	if s.lastSaved == 0 {
		return Backup{}, early
	}
	s.checkVague()
	source, err := s.Open(nil)
	if errors.Is(err, ErrLostWrite) {
		return source, early
	}
	return source, err
}

// checkVague sets s.isVague, after the last call of addByTime.
func (s *Window) checkVague() {
	s.isVague = s.nextNewest > s.revision && s.successor != s.revision+1
}
