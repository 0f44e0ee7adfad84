package removal

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv/internal/engine"
)

// This file finds the removals of a large bucket without a scan. Each round lists the likely
// revisions, removes those that are gone, and counts again. It looks at, in this order:
//
//  1. the revisions that have expired or await a sweep, and those that a hint names
//  2. the revisions of deleted keys, which PurgeDeletes of a plain client removes
//  3. the ranges that a bisection finds (bisect.go)
//
// These are guesses. Only a listing proves that a revision is gone, and only equal counts prove
// that no other is. A server expires messages at most four times per second, so most recounts
// precede the next expiry. If the rounds run out, a scan decides. A partial replica takes only the
// first step.

const (
	// SmallBucket is the number of messages up to which a scan is as cheap as a few rounds.
	SmallBucket = 256

	maxRounds     = 12
	maxBisections = 3

	// After this many rounds that each found as many removals as their count, a client is purging
	// continuously. No count can then be equal. A later check finds the rest, unless a caller
	// waits.
	ongoingPurges = 3

	// ongoingPresumptions is the same limit for continuous writes to full histories (presumed.go).
	ongoingPresumptions = 2

	// expiryLead includes the revisions that expire between a count and the next listing.
	expiryLead = 250 * time.Millisecond

	// Databases erase the keys of expired delete markers in order of deadline. A listing covers
	// sweepLead times the surplus of them, because the sweep continues after the count.
	sweepLead = 2

	// guessesPerRemoval is how many expired or deleted keys are worth listing for each missing
	// revision.
	guessesPerRemoval = 16
)

// A locator is the state of one call of locate.
type locator struct {
	*Finder
	unexplained  int // rounds in which expiry and hints did not account for the surplus
	bisections   int
	resampling   time.Duration // see maxResampling
	purges       int           // rounds that found as many removals as their count, and not only expiry
	presumptions int           // rounds whose surplus can consist of presumed revisions
}

// canLocate reports whether locate suits a difference of the counts.
func (f *Finder) canLocate(c comparison) bool {
	return (!f.partial || c.mayBeExpiry()) && !f.audit.Due && c.info.Msgs > SmallBucket
}

// locate removes what the stream has removed, and reports whether it has found everything. Its
// requests do not wait for the budget, or each count would be out of date.
func (f *Finder) locate(ctx context.Context, c comparison, thorough bool) (done bool, err error) {
	relax := f.stream.Hurry()
	defer relax()
	l := locator{Finder: f}
	for round := 0; round < maxRounds && l.bisections < maxBisections && l.resampling <= maxResampling; round++ {
		gone, err := l.find(ctx, c, round)
		if err != nil {
			return false, err
		}
		if len(gone) >= c.surplus && f.hasUnexpired(gone, c) {
			l.purges++
		}
		if gone, err = f.WithOlder(ctx, gone); err != nil {
			return false, err
		}
		if c, err = f.compareCounts(ctx, Known{Lost: gone}, true); err != nil {
			return false, err
		}
		if c.isEqual() {
			f.match(c.info)
			return true, nil
		}
		if c.surplus == 0 && !thorough {
			return true, nil
		}
		if 0 < c.surplus && c.surplus <= len(f.presumed.all()) {
			l.presumptions++
		}
		if l.purges == ongoingPurges || l.presumptions == ongoingPresumptions {
			return !thorough, nil
		}
		if f.partial && l.unexplained > 0 {
			break
		}
	}
	return false, nil
}

// expiring returns the versions that the server may have expired by the listing after a count.
func (f *Finder) expiring(c comparison) []*engine.Version {
	return f.local.Engine().ExpiredBy(c.info.TimeStamp.Add(expiryLead).UnixNano())
}

// hasUnexpired reports whether the local bucket holds one of these revisions that is not expiring.
func (f *Finder) hasUnexpired(revisions []uint64, c comparison) bool {
	expiring := slices.Sorted(slices.Values(RevisionsOf(f.expiring(c))))
	return slices.ContainsFunc(f.local.Engine().HeldAt(revisions...), func(v *engine.Version) bool {
		_, found := slices.BinarySearch(expiring, v.Revision)
		return !found
	})
}

// find returns the revisions that one round proves to be gone.
func (l *locator) find(ctx context.Context, c comparison, round int) ([]uint64, error) {
	if c.surplus < 0 {
		return nil, nil // a concurrent write has probably falsified the count
	}
	local := l.local.Engine()
	hinted := append(local.HeldAt(l.hinted...), l.hints.take(local)...)
	l.hinted = RevisionsOf(hinted)
	expiring := l.expiring(c)
	// Each member expires messages by its own timer, whereas all apply a purge at about the same
	// time.
	needsLeader := len(expiring) > 0 || round > 0
	swept := local.AwaitingErasure(c.info.TimeStamp.UnixNano(), sweepLead*c.surplus)
	gone, err := l.stream.FindGone(ctx, slices.Concat(expiring, hinted, swept), needsLeader)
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
func (f *Finder) withHistories(revisions []uint64) (versions []*engine.Version) {
	for _, v := range f.local.Engine().HeldAt(revisions...) {
		versions = append(versions, f.local.Engine().HeldOf(v.Key)...)
	}
	return versions
}

// findUnannounced looks for a number of revisions that neither silent expiry nor a hint explains.
func (l *locator) findUnannounced(ctx context.Context, c comparison, missing int) ([]uint64, error) {
	local := InventoryOf(l.local.Engine(), c.info.LastSeq)
	// A local bucket that was not connected has missed the limit markers and the hints for expired
	// keys.
	lingering := &Inventory{Revisions: RevisionsOf(Expired(l.local.Engine(), l.stream.Latest().TimeStamp))}
	lingering.Omit(l.expiring(c))
	for _, likely := range [][]uint64{lingering.Revisions, slices.Sorted(maps.Values(local.deleted))} {
		oldest := likely[:min(len(likely), guessesPerRemoval*missing)]
		if gone, err := l.stream.FindGone(ctx, l.withHistories(oldest), true); len(gone) > 0 || err != nil {
			return gone, err
		}
	}
	l.bisections++
	ranges, err := l.bisect(ctx, local.Revisions, missing)
	if err != nil {
		return nil, err
	}
	for i, revisions := range ranges {
		if ranges[i], err = l.stream.Absent(ctx, revisions); err != nil {
			return nil, err
		}
	}
	return slices.Concat(ranges...), nil
}

// WithOlder adds to revisions that are gone the older ones of their keys that are gone too. A
// listing can cover a part of a history, or a purge can overtake it. Removing only the newer
// revisions would then revive an old value.
func (f *Finder) WithOlder(ctx context.Context, gone []uint64) ([]uint64, error) {
	local := f.local.Engine()
	for found := gone; len(found) > 0; {
		slices.Sort(gone)
		var older []*engine.Version
		for _, v := range local.HeldAt(found...) {
			for _, other := range local.HeldOf(v.Key) {
				if _, isGone := slices.BinarySearch(gone, other.Revision); !isGone && other.Revision < v.Revision {
					older = append(older, other)
				}
			}
		}
		var err error
		if found, err = f.stream.FindGone(ctx, older, true); err != nil {
			return nil, err
		}
		gone = append(gone, found...)
	}
	return gone, nil
}
