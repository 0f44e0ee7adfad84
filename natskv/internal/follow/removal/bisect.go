package removal

import (
	"context"
	"time"
)

// A new consumer reports how many messages follow its first revision. So a binary search finds the
// ranges in which the stream holds fewer revisions than the local bucket:
//
//	local    1 2 3 4 5 6 7 8      4 after revision 4, and 6 after revision 2
//	stream   1 2   4 5 6 7 8      4                       5, so 3 or 4 is gone
//
// Such a count does not say which concurrent writes it includes. Those in flight can only make a
// removal seem newer than it is, so the search repeats an uncertain count, and takes the extreme.

const (
	// A range is listed if the stream holds at most leafSize of its revisions, or heldPerRemoval
	// for each that is missing.
	leafSize       = 64
	heldPerRemoval = 8

	maxSplits  = 128 // of one search
	maxSamples = 6   // for one split

	// maxResampling limits the time for repeated counts, because the local bucket must not keep a
	// removed key for long. A scan then finds it.
	maxResampling = 4 * time.Second
)

// A suspectRange is a part of the local bucket's revisions that the stream does not hold
// completely.
type suspectRange struct {
	revisions []uint64
	before    int // how many older revisions are missing
	missing   int
}

// A bisection is one search, during which the tally runs.
type bisection struct {
	*locator
	total int // of the missing revisions
	last  comparison
}

// bisect returns the parts of the ascending revisions of the local bucket that probably contain a
// number of missing ones. Expired revisions do not count as missing. There are none if it gives up.
func (l *locator) bisect(ctx context.Context, revisions []uint64, missing int) (ranges [][]uint64, err error) {
	l.local.StartTally(l.stream.Latest().LastSeq)
	defer l.local.StopTally()
	b := bisection{locator: l, total: missing}
	if b.last, err = l.compareTallied(ctx, Known{}); err != nil {
		return nil, err
	}
	queue := []suspectRange{{revisions: revisions, missing: missing}}
	for splits := 0; len(queue) > 0; queue = queue[1:] {
		r := queue[0]
		if r.missing == 0 || len(r.revisions) == 0 {
			continue
		}
		if splits == maxSplits || len(r.revisions)-r.missing <= max(leafSize, heldPerRemoval*r.missing) {
			ranges = append(ranges, r.revisions)
			continue
		}
		splits++
		older, newer, err := b.split(ctx, r)
		if err != nil || l.resampling > maxResampling {
			return nil, err
		}
		queue = append(queue, older, newer)
	}
	return ranges, nil
}

// split halves a range.
func (b *bisection) split(ctx context.Context, r suspectRange) (older, newer suspectRange, err error) {
	half := len(r.revisions) / 2
	older = suspectRange{revisions: r.revisions[:half], before: r.before}
	for sample := range maxSamples {
		began := time.Now()
		missing, certain, err := b.missingUpTo(ctx, r.revisions[half-1], sample > 0)
		if sample > 0 {
			b.resampling += time.Since(began)
		}
		if err != nil {
			return older, newer, err
		}
		older.missing = max(older.missing, min(missing-r.before, r.missing))
		if certain || older.missing == r.missing || b.resampling > maxResampling {
			break
		}
	}
	newer = suspectRange{revisions: r.revisions[half:], before: r.before + older.missing, missing: r.missing - older.missing}
	return older, newer, nil
}

// missingUpTo estimates how many of the missing revisions are not after a revision. If the result
// is not certain, it can be too low.
func (b *bisection) missingUpTo(ctx context.Context, revision uint64, needsLeader bool) (missing int, certain bool, err error) {
	before := b.last
	counted, err := b.stream.Count(ctx, revision+1, needsLeader || before.expired > 0)
	if err != nil {
		return 0, false, err
	}
	if b.last, err = b.compareTallied(ctx, Known{}); err != nil {
		return 0, false, err
	}
	if b.last.surplus != before.surplus { // the count may or may not reflect that expiry
		return 0, false, nil
	}
	atLeast := b.local.SizeBefore(before.info.precedes, revision)
	atMost := b.local.SizeBefore(counted.precedes, revision)
	missing = b.last.surplus - (atMost - int(counted.Messages))
	expired := b.local.Engine().ExpiredBy(b.last.info.TimeStamp.UnixNano())
	for _, v := range firstToExpire(b.local.Engine(), expired, b.last.surplus-b.total) {
		if v.Revision <= revision {
			missing--
		}
	}
	// Another member learns of the last write only with the next message of the leader.
	isLast := func(g Growth) bool { return g.Revision >= before.info.LastSeq }
	mayLag := !counted.OnLeader && b.local.SizeBefore(isLast, revision) != atLeast
	return missing, atLeast == atMost && !mayLag, nil
}
