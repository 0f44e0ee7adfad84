package loss

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/task"
	repo "github.com/revkv/kv/internal/outer/repository"
)

// Find examines the backup with the given name. The report is empty unless that is a repository
// with several generations. Its points stay open until the end of t.
func Find(t *task.Task, name string) *Report { return find(t, name, math.MaxInt) }

// FindLatest is like Find, but can omit the earlier ones of several losses. It stops after a few
// generations of which the newest point lacks keys, because each of those costs a pass over all
// later points. A staging database that is recreated daily has one for each day.
func FindLatest(t *task.Task, name string) *Report {
	const maxListed = 3
	return find(t, name, maxListed)
}

func find(t *task.Task, name string, maxListed int) *Report {
	r := &repository{task: t, name: name}
	report := &Report{repository: r}
	if copies.KindOf(name) != copies.Repository {
		return report
	}
	s := &search{repository: r, report: report}
	if err := s.run(maxListed); err != nil {
		report.Err = copies.RepositoryError(name, err)
	}
	return report
}

// A search visits the generations from the latest on.
type search struct {
	*repository
	report *Report
	listed int // the generations for which the later points were listed

	// These describe the generations after the current one.
	oldest      time.Time        // see summary.oldest; of the points with which they have begun
	isUncertain bool             // see Loss.IsUncertain
	pruned      *repo.Generation // the latest that lacks its first points, or nil
}

func (s *search) run(maxListed int) error {
	generations, err := repo.Generations(s.task.Ctx, s.name, s.task.Keys)
	if err != nil || len(generations) < 2 {
		return err
	}
	s.report.Replaced = generations[len(generations)-2].Last
	for i := len(generations) - 1; i > 0; i-- {
		old, next := generations[i-1], generations[i]
		if s.listed >= maxListed && len(s.report.Losses) > 0 {
			s.report.Unexamined = old.Last
			return nil
		}
		if old.LacksEnd || !next.First.After(old.Last) { // points are missing, or the clock was set back
			s.report.Undecided = old.Last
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
	start, err := s.openStart(next)
	if err != nil {
		return err
	}
	start.close() // its summary suffices
	s.oldest = earlier(s.oldest, start.oldest())
	if next.LacksStart && s.pruned == nil {
		s.isUncertain = true
		s.pruned = &next
	}
	end, err := s.openEnd(old)
	if err != nil {
		return err
	}
	l, err := s.lossOf(end, start.summary, next)
	if l == nil {
		end.close()
		return err
	}
	s.report.Losses = append(s.report.Losses, l)
	s.keep(end)
	return nil
}

// lossOf returns the loss of the generation whose last point is end, or nil. The next generation
// has begun with start.
func (s *search) lossOf(end *state, start summary, next repo.Generation) (*Loss, error) {
	l := &Loss{Point: end.point, state: end}
	names := slices.Sorted(maps.Keys(end.summary))
	switch {
	case end.includes(start.oldest()) && !next.LacksStart:
		names = start.emptied(end.summary)
		l.IsPartOfDatabase = true
	case end.includes(s.oldest):
		return nil, nil
	case next.LacksStart && start.mayContinue(end.summary):
		s.report.Undecided = end.point.Time
		return nil, nil
	}
	s.report.Unseen = errors.Join(s.report.Unseen, end.point.UnseenError(""))
	var err error
	l.Buckets, err = s.findMissing(end, names, next.First)
	if err != nil || !slices.ContainsFunc(l.Buckets, Bucket.IsLost) {
		return nil, err
	}
	l.IsUncertain = s.isUncertain
	if !l.IsUncertain {
		return l, nil
	}
	isRepaired, err := s.looksRepaired(l)
	if err != nil || isRepaired {
		s.report.Undecided = end.point.Time
		return nil, err
	}
	return l, nil
}
