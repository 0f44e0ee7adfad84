// Package loss finds out from a repository whether its database has come back empty, and which keys
// are missing since. "kv verify", "kv restore" and "kv import" report that, and "kv refill" repairs
// it.
//
// A repository records that its database was replaced, but not why. The points between two
// replacements are a generation. Two rules tell a loss from a planned move or a restore:
//
//  1. A move and a restore keep the times of revisions. So a generation was lost only if no later
//     generation begins with a revision as old as its own.
//  2. A key of a lost generation is missing only if no later point has had a revision of it. So a
//     loss ends with its repair, and a key that is deleted afterwards is not missing again.
//
// The files are:
//
//	loss.go     the result, and the search through all generations
//	summary.go  the first rule
//	missing.go  the second rule
//	note.go     the warnings, and the advice
package loss

import (
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/internal/seam"
)

// A Report says what the replacements of the database in a repository have lost.
type Report struct {
	// Losses are the unrepaired losses, beginning with the latest. Their missing keys are disjoint.
	Losses []*Loss
	// Replaced is the time of the last point before the latest replacement, or zero.
	Replaced time.Time
	// Undecided is the time of the last point before a replacement of which too few points
	// remain to tell whether keys are missing, or zero.
	Undecided time.Time
	// Err is the error that has ended the search. Losses then has only the later losses.
	Err error

	env     *cli.Env
	name    string   // of the repository, as on the command line
	deleted []string // the buckets that still lacked keys when they were deleted
}

// A Loss is a generation of the database of which all later points lack something.
type Loss struct {
	Point   *repo.Point // its last point
	DB      *kv.DB      // the state at Point
	Buckets []Bucket
	// IsUncertain means that some later points are gone. A key that was deleted in them looks lost
	// once its marker is gone too.
	IsUncertain bool

	isOfServer bool
}

// A Bucket is a bucket of a lost generation. It can have lost nothing, if all its keys were written
// again.
type Bucket struct {
	Name    string
	Missing map[string]bool // the keys of which no later point has had a revision
	IsGone  bool            // no later point has had a bucket of this name
}

// IsLost reports whether the bucket or any of its keys is missing.
func (b Bucket) IsLost() bool { return b.IsGone || len(b.Missing) > 0 }

// CompleteAt returns the time up to which the last point has all writes of a bucket, or of all its
// buckets for "". That can be before the point: a server is unreachable before it comes back empty.
func (l *Loss) CompleteAt(bucket string) time.Time {
	at := l.Point.Time
	for _, s := range l.Point.Stale {
		if (bucket == "" || s.Bucket == bucket) && !s.Time.IsZero() && s.Time.Before(at) {
			at = s.Time
		}
	}
	return at
}

// IsLost reports whether any loss lacks the bucket or some of its keys.
func (r *Report) IsLost(bucket string) bool {
	return slices.ContainsFunc(r.Losses, func(l *Loss) bool {
		return slices.ContainsFunc(l.Buckets, func(b Bucket) bool { return b.Name == bucket && b.IsLost() })
	})
}

// Find examines the backup with the given name. The report is empty unless that is a repository
// with several generations. Its points stay open until the command exits.
func Find(env *cli.Env, name string) *Report {
	r := &Report{env: env, name: name}
	if copies.KindOf(name) != copies.Repository {
		return r
	}
	s := &search{Report: r}
	if err := s.run(); err != nil {
		r.Err = copies.RepositoryError(name, err)
	}
	return r
}

// A search visits the generations from the latest on.
type search struct {
	*Report
	generations []repo.Generation
	newest      *state // nil until it is needed

	// These describe the generations after the current one.
	oldest      time.Time // see summary.oldest; of the points with which they have begun
	isUncertain bool      // see Loss.IsUncertain
}

func (s *search) run() (err error) {
	s.generations, err = repo.Generations(s.env.Ctx, s.name)
	if err != nil || len(s.generations) < 2 {
		return err
	}
	defer func() {
		if s.newest != nil {
			s.newest.close()
		}
	}()
	s.Replaced = s.generations[len(s.generations)-2].Last
	for i := len(s.generations) - 1; i > 0; i-- {
		old, next := s.generations[i-1], s.generations[i]
		if old.LacksEnd || !next.First.After(old.Last) { // points are missing, or the clock was set back
			s.Undecided = old.Last
			return nil
		}
		if err := s.examine(old, next); err != nil {
			return err
		}
	}
	return nil
}

// examine adds the loss of a generation to the report, if there is one.
func (s *search) examine(old, next repo.Generation) error {
	start, err := s.open(next.Complete)
	if err != nil {
		return err
	}
	start.close() // its summary suffices
	s.oldest = earlier(s.oldest, start.oldest())
	s.isUncertain = s.isUncertain || next.LacksStart
	end, err := s.open(old.Last)
	if err != nil {
		return err
	}
	l, err := s.lossOf(end, start.summary, next)
	if l == nil {
		end.close()
		return err
	}
	s.Losses = append(s.Losses, l)
	s.env.AtEnd(func() error {
		end.close()
		return nil
	})
	return nil
}

// lossOf returns the loss of the generation whose last point is end, or nil. The next generation
// has begun with start.
func (s *search) lossOf(end *state, start summary, next repo.Generation) (*Loss, error) {
	if end.includes(s.oldest) {
		return nil, nil
	}
	if next.LacksStart && start.mayContinue(end.summary) {
		s.Undecided = end.point.Time
		return nil, nil
	}
	buckets, err := s.findMissing(end, next.First)
	if err != nil || !slices.ContainsFunc(buckets, Bucket.IsLost) {
		return nil, err
	}
	l := &Loss{Point: end.point, DB: end.db, Buckets: buckets, IsUncertain: s.isUncertain, isOfServer: end.isOfServer()}
	if !l.IsUncertain {
		return l, nil
	}
	isRepaired, err := s.looksRepaired(l)
	if err != nil || isRepaired {
		s.Undecided = end.point.Time
		return nil, err
	}
	return l, nil
}

// A state is an open point.
type state struct {
	summary
	point *repo.Point
	db    *kv.DB
}

// open verifies and opens the point of a time. Unlike copies.Reader.Mount, it prints no notes.
func (s *search) open(at time.Time) (*state, error) {
	ctx := s.env.Ctx
	point, err := repo.Open(ctx, s.name, at, s.env.UI.FileProgress("read").Set)
	if err != nil {
		return nil, err
	}
	opened := &state{point: point}
	fsys, dir, err := seam.MountBucket(ctx, seam.Backup{Archive: point.SectionReader}, "", s.env.UI.LaterProgress("verify"))
	if err == nil {
		opened.db, err = kv.OpenReadOnly(dir, kv.FileSystem(fsys), kv.LoadOnDemand())
	}
	if err == nil {
		opened.summary, err = summarize(ctx, opened.db)
	}
	if err != nil {
		opened.close()
		return nil, err
	}
	return opened, nil
}

// close ignores errors, because the files were only read.
func (s *state) close() {
	if s.db != nil {
		_ = s.db.Close()
	}
	_ = s.point.Close()
}
