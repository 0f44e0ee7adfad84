package repository

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/revkv/kv/store"
)

// Numbers order the points of one repository, whatever the clock does. But a copy that only gains
// files can hold the chains of several: after the loss of its disk, a backup numbers its points
// from 1 again, and after its recovery from a lagging copy, from the end of that copy. This file
// separates the chains into lines, within which the numbers hold.

// A line is a sequence of chains of which each was begun after the end of the previous one.
type line []*listing

func (l line) end() *listing { return l[len(l)-1] }

// lastBelow returns the time of the last point whose chain begins before a number, or zero.
func (l line) lastBelow(number uint64) time.Time {
	for _, c := range slices.Backward(l) {
		if c.number < number {
			return c.last().time()
		}
	}
	return time.Time{}
}

// readLines sorts ascending chains into lines, in order of the times of their last points.
func readLines(ctx context.Context, chains []chain, ls lister) ([]line, error) {
	listings, err := ls.listAll(ctx, chains)
	if err != nil {
		return nil, err
	}
	var lines []line
	for _, next := range listings {
		i, err := lineOf(ctx, lines, next)
		if err != nil {
			return nil, err
		}
		if i < 0 {
			lines = append(lines, line{next})
			continue
		}
		lines[i] = append(lines[i], next)
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.end().last().nanos, b.end().last().nanos) })
	return lines, nil
}

// lineOf returns the index of the line that a chain continues, or -1.
func lineOf(ctx context.Context, lines []line, next *listing) (int, error) {
	best := -1
	for i, l := range lines {
		end := l.end()
		if next.number <= end.last().number {
			continue
		}
		isNamed := next.names(end.chain)
		losesToBest := best >= 0 && end.last().compare(lines[best].end().last().id) < 0
		if losesToBest && !isNamed {
			continue
		}
		follows, err := mayFollow(ctx, end, next)
		if err != nil {
			return 0, err
		}
		if !follows {
			continue
		}
		if isNamed {
			return i, nil
		}
		best = i
	}
	return best, nil
}

// mayFollow reports whether a chain can have begun after the end of one with lower numbers, in the
// same repository.
func mayFollow(ctx context.Context, earlier, next *listing) (bool, error) {
	if next.names(earlier.chain) {
		return !wasContinuedElsewhere(earlier, next), nil
	}
	if !originsFit(earlier, next) {
		return false, nil
	}
	if next.nanos >= earlier.last().nanos {
		return true, nil
	}
	return fitsClockSetBack(ctx, earlier, next)
}

// wasContinuedElsewhere reports whether a lagging copy of a chain seems to have gained points after
// the chain that names it began. A clock that was set back looks the same only if the end of the
// chain is missing.
func wasContinuedElsewhere(named, next *listing) bool {
	if next.nanos < named.nanos || wasAheadOfNow(named, next) { // only the clock explains that
		return false
	}
	return named.last().nanos > max(next.after, next.nanos)
}

// originsFit reports whether the origins of two chains allow one repository.
func originsFit(earlier, next *listing) bool {
	if !knowOrigins(earlier, next) || earlier.origin == next.origin {
		return true
	}
	// A writer that cannot read the origin of its held chains starts a new one in the same repository.
	last := earlier.last()
	return next.heldBelow == last.number+1 && next.previous != 0 && next.origin > last.nanos
}

func knowOrigins(a, b *listing) bool { return a.origin != 0 && b.origin != 0 }

// fitsClockSetBack reports whether a clock that was set back explains why a chain begins before the
// end of an earlier one. Otherwise it is from an older repository, or a lagging copy of the earlier
// chain was continued.
func fitsClockSetBack(ctx context.Context, earlier, next *listing) (bool, error) {
	last := earlier.last()
	if !allowsClockSetBack(earlier, next) {
		return false, nil
	}
	before, err := earlier.readable(ctx, earlier.points)
	if err != nil {
		return false, err
	}
	after, err := next.readable(ctx, next.points[:1])
	if err != nil {
		return false, err
	}
	switch {
	case before.points == 0, after.points == 0:
		return true, nil
	case after.head.age < before.head.age:
		return false, nil
	case next.heldBelow > last.number: // its writer has noticed another database
		return true, nil
	}
	db := after.compare(before)
	return !db.behind && (db.shared || len(before.buckets) == 0), nil
}

// allowsClockSetBack is the part of fitsClockSetBack that needs only names and ancestries.
func allowsClockSetBack(earlier, next *listing) bool {
	following := earlier.last().number + 1
	switch {
	case next.heldBelow == following, wasAheadOfNow(earlier, next):
		return true
	case next.previous != 0 && !next.provesClockSetBack(): // it has followed another chain
		return false
	}
	return next.number == following || knowOrigins(earlier, next)
}

// wasAheadOfNow reports whether a chain ends in the future, while a later one has begun in the past.
func wasAheadOfNow(earlier, next *listing) bool {
	const usualSkew = time.Minute // between two computers
	return time.Until(earlier.last().time()) > usualSkew && time.Since(next.time()) > 0
}

// readable returns the state at the last of some points or, after corruption, at an earlier one.
func (c chain) readable(ctx context.Context, points []entry) (*state, error) {
	s := newState(c)
	err := s.replay(ctx, points, func(*pointFile) error { return nil })
	if errors.Is(err, store.ErrCorrupt) {
		return s, nil
	}
	return s, err
}

// A place is a point of a line.
type place struct {
	line  line
	chain int // in line
	point int // in the points of that chain
}

func (p place) listing() *listing { return p.line[p.chain] }
func (p place) entry() entry      { return p.listing().points[p.point] }
func (p place) upTo() []entry     { return p.listing().points[:p.point+1] }

// allPlaces yields all points.
func allPlaces(lines []line) iter.Seq[place] {
	return func(yield func(place) bool) {
		for _, l := range lines {
			for i, c := range l {
				for j := range c.points {
					if !yield(place{l, i, j}) {
						return
					}
				}
			}
		}
	}
}

// heads returns the points that may have been saved last, in ascending order of time: the end of
// each line, and the end of a fork that is later than that.
func heads(lines []line) (found []place) {
	for _, l := range lines {
		end := place{l, len(l) - 1, len(l.end().points) - 1}
		found = append(found, end)
		for i, c := range l {
			latest, isForked := latestOfForks(c.points)
			if isForked && c.points[latest].nanos > end.entry().nanos {
				found = append(found, place{l, i, latest})
			}
		}
	}
	slices.SortStableFunc(found, func(a, b place) int { return cmp.Compare(a.entry().nanos, b.entry().nanos) })
	return found
}

// latestOfForks returns the index of the latest point from the first repeated number on.
func latestOfForks(points []entry) (index int, isForked bool) {
	for i := 1; i < len(points); i++ {
		if points[i].number == points[i-1].number {
			latest := slices.MaxFunc(points[i:], func(a, b entry) int { return cmp.Compare(a.nanos, b.nanos) })
			return slices.Index(points, latest), true
		}
	}
	return 0, false
}

// newestOf returns the last candidate, which has the latest time. If revisions or numbers contradict
// that order, it also returns an *OrderError.
func newestOf(ctx context.Context, dir string, candidates []place) (place, error) {
	latest, others := candidates[len(candidates)-1], candidates[:len(candidates)-1]
	if len(others) == 0 {
		return latest, nil
	}
	s, err := latest.listing().readable(ctx, latest.upTo())
	if err != nil {
		return latest, err
	}
	for _, other := range others {
		otherState, err := other.listing().readable(ctx, other.upTo())
		if err != nil {
			return latest, err
		}
		db := s.compare(otherState)
		numbersDisagree := other.entry().number > latest.entry().number
		if db.behind || numbersDisagree && !outweighsNumber(latest, other, db) {
			return latest, &OrderError{Dir: dir, Latest: latest.entry().time(), Other: other.entry().time()}
		}
	}
	return latest, nil
}

// outweighsNumber reports whether the database in a point makes it the better choice than another
// point with a greater number.
func outweighsNumber(p, other place, db comparison) bool {
	switch {
	case db.equal: // either choice is right
		return true
	case inDifferentRepositories(p, other):
		return db.ahead || db.shared && !db.lacks
	}
	mayBeReplaced := other.listing().heldBelow > p.entry().number
	return db.ahead && !mayBeReplaced
}

// inDifferentRepositories compares the origins of a point and of one with a greater number. If those
// are unknown, it reports whether their chains overlap, which no gap in one repository explains.
func inDifferentRepositories(p, other place) bool {
	ours, theirs := p.listing(), other.listing()
	if knowOrigins(ours, theirs) {
		return ours.origin != theirs.origin
	}
	return ours != theirs && theirs.number <= p.entry().number
}

// rivalOf returns the time of another point that the user may take for the newest one, or zero.
func rivalOf(newest place, lines []line) time.Time {
	if candidates := heads(lines); len(candidates) > 1 {
		return candidates[len(candidates)-2].entry().time()
	}
	var rival time.Time
	for p := range allPlaces(lines) {
		if at := p.entry().time(); at.After(newest.entry().time()) && at.After(rival) {
			rival = at
		}
	}
	return rival
}
