package replica

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/revkv/kv/internal/mvcc"
)

// A new consumer reports how many messages follow its first revision. So a binary search finds the
// ranges in which the stream holds fewer revisions than the copy:
//
//	copy     1 2 3 4 5 6 7 8      4 after revision 4, and 6 after revision 2
//	stream   1 2   4 5 6 7 8      4                       5, so 3 or 4 is gone
//
// Such a count does not say which concurrent writes and expiries it includes. Both can only make a
// removal seem newer than it is, so the search repeats an uncertain count, and takes the extreme.

const (
	// A range is listed if the stream holds at most leafSize of its revisions, or heldPerRemoval for
	// each that is missing.
	leafSize       = 64
	heldPerRemoval = 8

	maxSplits  = 128 // of one search
	maxSamples = 6   // for one split
)

// A suspectRange is a part of the copy's revisions that the stream does not hold completely.
type suspectRange struct {
	revisions []uint64
	before    int // how many older revisions are missing
	missing   int
}

// bisect returns the parts of the ascending revisions of the copy that probably contain a number of
// missing ones. Expired revisions do not count as missing.
func (s *session) bisect(ctx context.Context, revisions []uint64, missing int) (ranges [][]uint64, err error) {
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
		older, newer, err := s.split(ctx, r, missing)
		if err != nil {
			return nil, err
		}
		queue = append(queue, older, newer)
	}
	return ranges, nil
}

// split halves a range of a copy that has a total of missing revisions.
func (s *session) split(ctx context.Context, r suspectRange, total int) (older, newer suspectRange, err error) {
	half := len(r.revisions) / 2
	older = suspectRange{revisions: r.revisions[:half], before: r.before}
	for range maxSamples {
		missing, certain, err := s.missingUpTo(ctx, r.revisions[half-1], total)
		if err != nil {
			return older, newer, err
		}
		older.missing = max(older.missing, min(missing-r.before, r.missing))
		if certain || older.missing == r.missing {
			break
		}
	}
	newer = suspectRange{revisions: r.revisions[half:], before: r.before + older.missing, missing: r.missing - older.missing}
	return older, newer, nil
}

// missingUpTo estimates how many of a total of missing revisions are not after a revision. If the
// result is not certain, it can be too low.
func (s *session) missingUpTo(ctx context.Context, revision uint64, total int) (missing int, certain bool, err error) {
	s.applier.startTally(s.info.State.LastSeq)
	defer s.applier.stopTally()
	c, err := s.compareTallied(ctx, removal{})
	if err != nil {
		return 0, false, err
	}
	expired := s.engine().ExpiredBy(c.info.TimeStamp.UnixNano())
	counted, err := s.countMessages(ctx, revision+1, len(expired) > 0)
	if err != nil {
		return 0, false, err
	}
	if _, _, err := s.catchUp(ctx, removal{}); err != nil {
		return 0, false, err
	}
	atLeast := s.applier.sizeBefore(c.info.precedes, revision)
	atMost := s.applier.sizeBefore(counted.precedes, revision)
	missing = c.surplus - (atMost - int(counted.messages))
	for _, v := range s.firstToExpire(expired, c.surplus-total) {
		if v.Revision <= revision {
			missing--
		}
	}
	return missing, len(expired) == 0 && atLeast == atMost && c.surplus >= total, nil
}

// firstToExpire returns the n versions that a server removes first. It counts whole seconds.
func (s *session) firstToExpire(versions []*mvcc.Version, n int) []*mvcc.Version {
	engine := s.engine()
	removedAt := func(v *mvcc.Version) int64 {
		ttl := time.Duration(engine.Expires(v) - v.Created)
		return v.Created + int64((ttl + time.Second - 1).Truncate(time.Second))
	}
	slices.SortFunc(versions, func(a, b *mvcc.Version) int { return cmp.Compare(removedAt(a), removedAt(b)) })
	return versions[:min(max(n, 0), len(versions))]
}
