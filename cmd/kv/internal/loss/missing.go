package loss

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	repo "github.com/revkv/kv/internal/repository"
)

// errImported ends the listing of a bucket that has been imported from a backup since its loss.
var errImported = errors.New("the bucket was imported")

// findMissing returns the buckets of a lost generation, whose last point is old, and whose
// successor begins at a time. It omits those whose state an operator has chosen since, by an import
// or a deletion.
//
// It fails if the newest state of a bucket is unknown. A refill of the other buckets would put old
// revisions into the first complete point, and the loss would then pass for a move.
func (s *search) findMissing(old *state, since time.Time) (buckets []Bucket, err error) {
	if s.newest == nil {
		s.newest, err = s.open(time.Time{})
		if err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(old.summary)) {
		now, exists := s.newest.summary[name]
		isStale := slices.ContainsFunc(s.newest.point.Stale, func(stale repo.Stale) bool { return stale.Bucket == name })
		if !exists && isStale {
			return nil, failure.Hint(repo.PartialError(s.newest.point.Stale), "Repeat the command once the backup has saved bucket %s.", name)
		}
		if old.includes(now.OldestCreated) {
			continue
		}
		b := Bucket{Name: name, IsGone: !exists}
		b.Missing, err = keysOf(s.env.Ctx, old.db, name)
		if err == nil && exists {
			err = s.dropPresent(&b)
		}
		if err == nil && b.IsLost() { // the listing reads every later point
			err = s.dropSaved(&b, old, since)
		}
		wasDeleted := !exists && !b.IsGone && !s.IsLost(name)
		switch {
		case errors.Is(err, errImported):
		case err != nil:
			return nil, err
		case !wasDeleted:
			buckets = append(buckets, b)
		case b.IsLost() && !slices.Contains(s.deleted, name):
			s.deleted = append(s.deleted, name)
		}
	}
	return buckets, nil
}

// keysOf returns the set of the keys that have a value.
func keysOf(ctx context.Context, db *kv.DB, bucket string) (map[string]bool, error) {
	b, err := db.Bucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	keys := map[string]bool{}
	for key, err := range b.Keys(ctx, ">") {
		if err != nil {
			return nil, err
		}
		keys[key] = true
	}
	return keys, nil
}

// dropPresent removes from the missing keys those that have a revision in the newest point.
func (s *search) dropPresent(b *Bucket) error {
	now, err := s.newest.db.Bucket(s.env.Ctx, b.Name)
	if err != nil {
		return err
	}
	for key := range b.Missing {
		_, err := now.Newest(s.env.Ctx, key)
		switch {
		case err == nil:
			delete(b.Missing, key)
		case !failure.IsAny(err, kv.ErrKeyNotFound, kv.ErrInvalidKey): // a foreign key is invalid in a bucket without any
			return err
		}
	}
	return nil
}

// dropSaved removes from the missing keys those of which a point since a time has a revision. They
// were deleted or have expired after the loss.
func (s *search) dropSaved(b *Bucket, old *state, since time.Time) error {
	end := old.end()
	query := repo.Query{
		Bucket: b.Name, Wants: func(string) bool { return true }, Progress: s.env.UI.FileProgress("search").Set,
		Since: since.Add(time.Nanosecond), // skips the chains that end before the point of that time
	}
	coverage, err := repo.ListWrites(s.env.Ctx, s.name, query, func(w *repo.Write) error {
		if w.Saved.Before(since) {
			return nil
		}
		if w.Created <= end.UnixNano() {
			return errImported
		}
		delete(b.Missing, w.Key)
		return nil
	})
	if err != nil {
		return err
	}
	b.IsGone = b.IsGone && coverage.Last.Before(since)
	s.isUncertain = s.isUncertain || len(coverage.Damage) > 0 || len(coverage.Missing) > 0
	return nil
}

// looksRepaired reports whether the newest point has more of the old values than it lacks. Once the
// points of a repair are pruned, nothing else tells a key that was refilled, deleted and compacted
// from one that is still missing.
func (s *search) looksRepaired(l *Loss) (bool, error) {
	surplus := 0
	for _, b := range l.Buckets {
		surplus -= len(b.Missing)
		if _, exists := s.newest.summary[b.Name]; !exists {
			continue
		}
		same, err := countSame(s.env.Ctx, l.DB, s.newest.db, b.Name)
		if err != nil {
			return false, err
		}
		surplus += same
	}
	return surplus > 0, nil
}

// countSame returns how many keys of a bucket have the same value in two databases.
func countSame(ctx context.Context, oldDB, newDB *kv.DB, bucket string) (n int, err error) {
	old, err := oldDB.Bucket(ctx, bucket)
	if err != nil {
		return 0, err
	}
	now, err := newDB.Bucket(ctx, bucket)
	if err != nil {
		return 0, err
	}
	for before, err := range old.Entries(ctx, ">") {
		if err != nil {
			return 0, err
		}
		e, err := now.Get(ctx, before.Key)
		if err == nil && bytes.Equal(e.Value, before.Value) { // the point is verified, so an error means no value
			n++
		}
	}
	return n, nil
}
