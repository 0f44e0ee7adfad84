package rollback

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/share"
)

// A rollback with an end undoes only the writes up to that end, and leaves a key alone if it was
// written later. That needs no history: the newest revision of the key decides, and is never
// trimmed. If a job has written revisions 6 to 11, a key whose newest revision is 9 is reverted. One
// whose newest is 12 stays, whatever it was before.

// Spared names the keys that a rollback leaves alone because of its end.
type Spared struct {
	Until uint64   // the end: the last revision that the rollback undoes
	Later []string // written or deleted after it

	// Unmarked keys are deleted and have no marker, so the time of their deletion is unknown.
	Unmarked []string
	// Unnamed means that there may be more such keys, which only a backup can name.
	Unnamed bool
}

// Until returns the end of a rollback of b, with no keys yet.
func Until(ctx context.Context, b *kv.Bucket, end moment.Moment) (*Spared, error) {
	if !end.Time.IsZero() {
		revision, err := b.RevisionAt(ctx, end.Time)
		if errors.Is(err, kv.ErrHistoryTrimmed) { // not wrapped, because --partial must not accept it
			return nil, fmt.Errorf("the revision of bucket %s at %s is unknown, because the clock was set back\n"+
				"Give --until a revision instead.", b.Name(), ui.Time(end.Time))
		}
		return &Spared{Until: revision}, err
	}
	status, err := b.Status(ctx)
	if err != nil {
		return nil, err
	}
	if end.Revision > status.Newest {
		return nil, fmt.Errorf("--until %d is after the newest revision of bucket %s, which is %d", end.Revision, b.Name(), status.Newest)
	}
	return &Spared{Until: end.Revision}, nil
}

// Filter removes the keys to spare from changes, and records them.
func (s *Spared) Filter(changes []kv.Change) []kv.Change {
	return slices.DeleteFunc(changes, func(c kv.Change) bool { return s.record(c.Now.Key, c.Now.Revision) })
}

// FilterTrimmed is Filter for the error of b.ChangesSince. It returns nil if that concerns only keys
// to spare, and any other error unchanged.
func (s *Spared) FilterTrimmed(ctx context.Context, b *kv.Bucket, cause error) error {
	trimmed, ok := errors.AsType[*kv.TrimmedError](cause)
	if !ok {
		return cause
	}
	s.Unnamed = trimmed.Gone
	var others []string
	for _, key := range trimmed.Keys {
		newest, err := b.Newest(ctx, key)
		if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
			return err
		}
		isSpared := s.record(key, newest.Revision)
		if !isSpared {
			others = append(others, key)
		}
	}
	switch len(others) {
	case 0:
		return nil
	case len(trimmed.Keys):
		return cause
	}
	// The details in the old error belong to its first keys.
	return &kv.TrimmedError{Op: trimmed.Op, Bucket: trimmed.Bucket, Revision: trimmed.Revision, Keys: others}
}

// record adds a key with its newest revision, or 0, and reports whether it is to be spared.
func (s *Spared) record(key string, newest uint64) bool {
	switch {
	case newest == 0:
		s.Unmarked = append(s.Unmarked, key)
	case newest > s.Until:
		s.Later = append(s.Later, key)
	default:
		return false
	}
	return true
}

// spare applies r.Until to the plan for target, whose engine is b.
func (r Request) spare(ctx context.Context, plan *Plan, target backend.Bucket, b, old *kv.Bucket) (err error) {
	if r.Until.Time.IsZero() {
		if err := checkSameNumbering(ctx, target, old); err != nil {
			return err
		}
	}
	plan.Spared, err = Until(ctx, b, *r.Until)
	if err != nil {
		return err
	}
	plan.Changes = plan.Spared.Filter(plan.Changes)
	if r.After.After(r.Source.Saved()) {
		plan.Changes = slices.DeleteFunc(plan.Changes, func(c kv.Change) bool { return !c.Now.Created.After(r.After) })
	}
	return nil
}

// DropEarlier removes the changes of keys that were last written before old was saved. They differ
// from it if the database was restored to an earlier point since then, but no selected write has
// touched them. A revision beyond those of old stays whatever its time is: it was written while the
// point was being saved, or the server's clock is behind.
func (p *Plan) DropEarlier(ctx context.Context, old *kv.Bucket, saved time.Time) error {
	status, err := old.Status(ctx)
	if err != nil {
		return err
	}
	p.Changes = slices.DeleteFunc(p.Changes, func(c kv.Change) bool {
		return !c.Now.Created.After(saved) && c.Now.Revision <= status.Newest
	})
	return nil
}

// checkSameNumbering returns an error if a bucket is younger than that in the backup. It was then
// recreated or moved, so a revision that the user has read in the backup means another write in it.
func checkSameNumbering(ctx context.Context, target backend.Bucket, old *kv.Bucket) error {
	status, err := target.Status(ctx)
	if err != nil {
		return err
	}
	created := share.Identify(old).Created
	if status.Created.Before(time.Unix(0, created)) { // a copy of a server's files is as young as its import
		saved, err := old.Status(ctx)
		if err != nil {
			return err
		}
		if !saved.OldestCreated.IsZero() {
			created = saved.OldestCreated.UnixNano()
		}
	}
	if created == 0 || !status.Created.After(time.Unix(0, created)) {
		return nil
	}
	return fmt.Errorf("bucket %s was created at %s, after the one in the backup, so their revisions can differ\n"+
		"Give --until a time instead.", target.Name(), ui.Time(status.Created))
}
