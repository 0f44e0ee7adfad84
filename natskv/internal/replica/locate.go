package replica

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv/internal/mvcc"
)

// This file finds the removals of a large bucket without a scan. Each round lists the likely
// revisions, removes those that are gone, and counts again. It looks at, in this order:
//
//  1. the revisions that have expired, and those that a hint names
//  2. the revisions of deleted keys, which PurgeDeletes of a plain client removes
//  3. the ranges that a bisection finds (bisect.go)
//
// These are guesses. Only a listing proves that a revision is gone, and only equal counts prove that
// no other is. A server expires messages at most four times per second, so most recounts precede
// the next expiry. If the rounds run out, a scan decides. A partial replica takes only the first step.

const (
	// smallBucket is the number of messages up to which a scan is as cheap as a few rounds.
	smallBucket = 256

	maxRounds     = 12
	maxBisections = 3

	// After this many rounds that each found as many removals as their count, a client is purging
	// continuously. No count can then be equal, and a later check finds the rest.
	ongoingPurges = 3

	// expiryLead includes the revisions that expire between a count and the next listing.
	expiryLead = 250 * time.Millisecond

	// guessesPerRemoval is how many expired or deleted keys are worth listing for each missing revision.
	guessesPerRemoval = 16
)

// A locator is the state of one call of locate.
type locator struct {
	*session
	unexplained int // rounds in which expiry and hints did not account for the surplus
	bisections  int
	resampling  time.Duration // see maxResampling
	purges      int           // rounds that found as many removals as their count, and not only expiry
}

// canLocate reports whether locate suits a difference of the counts.
func (s *session) canLocate(c comparison) bool {
	return (!s.layout.partial || c.mayBeExpiry()) && !s.needsAudit && c.info.State.Msgs > smallBucket
}

// locate removes what the stream has removed, and reports whether it has found everything. Its
// requests do not wait for the budget, or each count would be out of date.
func (s *session) locate(ctx context.Context, c comparison) (done bool, err error) {
	defer func(urgent bool) { s.urgent = urgent }(s.urgent)
	s.urgent = true
	l := locator{session: s}
	for round := 0; round < maxRounds && l.bisections < maxBisections && l.resampling <= maxResampling; round++ {
		gone, err := l.find(ctx, c, round)
		if err != nil {
			return false, err
		}
		if len(gone) >= c.surplus && s.hasUnexpired(gone, c) {
			l.purges++
		}
		if gone, err = s.withOlder(ctx, gone); err != nil {
			return false, err
		}
		if c, err = s.compareCounts(ctx, removal{lost: gone}, true); err != nil {
			return false, err
		}
		if c.surplus == 0 {
			s.match(c.info)
			return true, nil
		}
		if l.purges == ongoingPurges {
			return true, nil
		}
		if s.layout.partial && l.unexplained > 0 {
			break
		}
	}
	return false, nil
}

// expiring returns the versions that the server may have expired by the listing after a count.
func (s *session) expiring(c comparison) []*mvcc.Version {
	return s.engine().ExpiredBy(c.info.TimeStamp.Add(expiryLead).UnixNano())
}

// hasUnexpired reports whether the copy holds one of these revisions that is not expiring.
func (s *session) hasUnexpired(revisions []uint64, c comparison) bool {
	expiring := slices.Sorted(slices.Values(revisionsOf(s.expiring(c))))
	return slices.ContainsFunc(s.engine().HeldAt(revisions...), func(v *mvcc.Version) bool {
		_, found := slices.BinarySearch(expiring, v.Revision)
		return !found
	})
}

// find returns the revisions that one round proves to be gone.
func (l *locator) find(ctx context.Context, c comparison, round int) ([]uint64, error) {
	if c.surplus < 0 {
		return nil, nil // a concurrent write has probably falsified the count
	}
	engine, r := l.engine(), &l.reconciler
	hinted := append(engine.HeldAt(r.hinted...), l.hints.take(engine)...)
	r.hinted = revisionsOf(hinted)
	expiring := l.expiring(c)
	// Each member expires messages by its own timer, whereas all apply a purge at about the same time.
	needsLeader := len(expiring) > 0 || round > 0
	gone, err := l.findGone(ctx, append(expiring, hinted...), needsLeader)
	if err != nil {
		return nil, err
	}
	missing := c.surplus - len(gone)
	if missing > 0 {
		l.unexplained++
	}
	if missing <= 0 || l.unexplained == 1 { // the first time, the count may be wrong or a hint late
		return gone, nil
	}
	others, err := l.findUnannounced(ctx, c, missing)
	gone = append(gone, others...)
	slices.Sort(gone)
	return slices.Compact(gone), err
}

// withHistories returns all versions of the keys of some revisions.
func (s *session) withHistories(revisions []uint64) (versions []*mvcc.Version) {
	for _, v := range s.engine().HeldAt(revisions...) {
		versions = append(versions, s.engine().HeldOf(v.Key)...)
	}
	return versions
}

// findUnannounced looks for a number of revisions that neither silent expiry nor a hint explains.
func (l *locator) findUnannounced(ctx context.Context, c comparison, missing int) ([]uint64, error) {
	local := l.inventory(c.info.State.LastSeq)
	// A copy that was not connected has missed the limit markers and the hints for expired keys.
	lingering := &inventory{revisions: revisionsOf(l.expired())}
	lingering.omit(l.expiring(c))
	for _, likely := range [][]uint64{lingering.revisions, slices.Sorted(maps.Values(local.deleted))} {
		oldest := likely[:min(len(likely), guessesPerRemoval*missing)]
		if gone, err := l.findGone(ctx, l.withHistories(oldest), true); len(gone) > 0 || err != nil {
			return gone, err
		}
	}
	l.bisections++
	ranges, err := l.bisect(ctx, local.revisions, missing)
	if err != nil {
		return nil, err
	}
	for i, revisions := range ranges {
		if ranges[i], err = l.absentOf(ctx, revisions, nil, true); err != nil {
			return nil, err
		}
	}
	return slices.Concat(ranges...), nil
}
