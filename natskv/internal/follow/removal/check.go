package removal

import (
	"context"
	"time"
)

const (
	// A list of deleted revisions is cheaper than a scan if it has at most minDeleted entries, or
	// deletedPerMessage for each message of the stream. It is cheaper than a count with a temporary
	// consumer if it has at most fewDeleted.
	minDeleted        = 1024
	deletedPerMessage = 16
	fewDeleted        = 256

	// writeInProgress is how recent a write must be to have falsified a count. A server stores a
	// message first, and then trims the key's history.
	writeInProgress = 100 * time.Millisecond

	// maxRecounts is how often a thorough check repeats a count that proves nothing.
	maxRecounts = 3

	// scanPause is the pause after a background scan, as a multiple of its duration.
	scanPause = 4
)

// A comparison is the result of counting the local bucket and the stream at the same point.
type comparison struct {
	info    Info // the local bucket has caught up with it
	surplus int  // how many more revisions the local bucket held
	expired int  // how many of the local bucket's revisions had expired
	certain bool // the leader has counted, and no later removal can have lowered the surplus
}

// isEqual reports whether the counts prove that the local bucket holds no removed revision.
func (c comparison) isEqual() bool { return c.surplus == 0 && c.certain }

// mayBeExpiry reports whether the counts differ, and expiry alone can explain that.
func (c comparison) mayBeExpiry() bool { return 0 < c.surplus && c.surplus <= c.expired }

// Check catches up with the stream and reconciles removals. A thorough check, for a waiting caller,
// leaves no doubt to a later one.
func (f *Finder) Check(ctx context.Context, thorough bool) error {
	located := false
	for recounts := 0; ; recounts++ {
		first := recounts == 0
		c, err := f.compareCounts(ctx, Known{}, thorough)
		if err != nil {
			return err
		}
		racy := c.info.TimeStamp.Sub(c.info.LastTime) < writeInProgress
		switch {
		case f.audit.Due && (thorough || time.Since(f.audited) > f.interval):
			return f.scanIfDue(ctx, c, thorough)
		case c.surplus == 0 && first && thorough && racy:
			continue
		case c.surplus == 0 && thorough && !c.certain:
			if recounts >= maxRecounts {
				return f.scanIfDue(ctx, c, thorough)
			}
		case c.surplus == 0:
			if c.certain {
				f.match(c.info)
			}
			return nil
		case c.mayBeExpiry() && !thorough && time.Since(f.matched) < f.interval:
			return nil // a later check finds out
		case !located && f.canLocate(c) && !f.deletedListIsShort(c):
			if done, err := f.locate(ctx, c, thorough); done || err != nil {
				return err
			}
			located = true
		case c.surplus > 0 && f.unmatched == 0 && f.stream.DeletedListFits():
			return f.removeDeleted(ctx)
		case first && (racy || f.partial):
			continue // a second count is much cheaper than a scan
		default:
			return f.scanIfDue(ctx, c, thorough)
		}
	}
}

// match records that the local bucket held exactly the messages of the stream at an info.
func (f *Finder) match(info Info) {
	f.hints.forgetBefore(info.Sent)
	f.hinted = nil
	f.matched = time.Now()
	f.dropped = droppedBy(info)
}

// droppedBy returns how many messages the stream has ever removed or overwritten.
func droppedBy(info Info) uint64 { return info.LastSeq - info.Msgs }

// compareCounts catches up, applies a removal, and counts the revisions of the local bucket and of
// the stream.
func (f *Finder) compareCounts(ctx context.Context, r Known, thorough bool) (comparison, error) {
	if err := f.verifyPresumed(ctx); err != nil {
		return comparison{}, err
	}
	if f.partial {
		return f.comparePartial(ctx, r, thorough)
	}
	f.local.StartTally(f.stream.Latest().LastSeq)
	defer f.local.StopTally()
	return f.compareTallied(ctx, r)
}

// compareTallied is compareCounts for a full replica whose tally is running.
func (f *Finder) compareTallied(ctx context.Context, r Known) (comparison, error) {
	info, _, err := f.stream.CatchUp(ctx, r)
	if err != nil {
		return comparison{}, err
	}
	surplus := f.local.SizeBefore(info.precedes, 0) + f.onlyInStream() - int(info.Msgs)
	expired := f.countExpired(info.TimeStamp.UnixNano(), surplus)
	return comparison{info: info, surplus: surplus, expired: expired, certain: true}, nil
}

// onlyInStream returns at most how many messages the stream holds that the local bucket does not.
func (f *Finder) onlyInStream() int { return f.unmatched + len(f.presumed.all()) }

// countExpired returns how many revisions had expired at a time. It includes the keys of expired
// delete markers, which databases erase, as far as they explain a surplus.
func (f *Finder) countExpired(at int64, surplus int) int {
	engine := f.local.Engine()
	return len(engine.ExpiredBy(at)) + len(engine.AwaitingErasure(at, surplus))
}

// precedes reports whether an info does not count a record.
func (info Info) precedes(g Growth) bool { return g.Revision > info.LastSeq }

// comparePartial is compareCounts for a partial replica, whose messages the stream info does not
// count. If the whole stream has dropped nothing since the last match, neither has the selection.
func (f *Finder) comparePartial(ctx context.Context, known Known, thorough bool) (comparison, error) {
	info, _, err := f.stream.CatchUp(ctx, known)
	if err != nil {
		return comparison{}, err
	}
	if !f.matched.IsZero() && droppedBy(info) == f.dropped {
		return comparison{info: info, certain: true}, nil
	}
	if info.NumDeleted <= fewDeleted && f.stream.DeletedListFits() {
		info, _, err := f.stream.CatchUp(ctx, Known{Deleted: true})
		return comparison{info: info, certain: true}, err
	}
	f.local.StartTally(info.LastSeq)
	defer f.local.StopTally()
	isTallied := func(Growth) bool { return true }
	before := f.local.SizeBefore(isTallied, 0)
	counted, err := f.stream.Count(ctx, 1, thorough)
	if err != nil {
		return comparison{}, err
	}
	// A counted message that is still in transit would hide a removed one.
	if _, _, err := f.stream.CatchUp(ctx, Known{}); err != nil {
		return comparison{}, err
	}
	held := f.local.SizeBefore(counted.precedes, 0)
	surplus := held + f.onlyInStream() - int(counted.Messages)
	expired := f.countExpired(counted.At, surplus)
	// CatchUp removes the oldest revisions. If the count included one, that offsets another
	// removal.
	certain := counted.OnLeader && f.local.SizeBefore(isTallied, 0) == before
	return comparison{info: info, surplus: surplus, expired: expired, certain: certain}, nil
}

// deletedListIsShort reports whether that list explains a comparison, and is cheaper than locate.
func (f *Finder) deletedListIsShort(c comparison) bool {
	isShort := c.info.NumDeleted <= max(minDeleted, deletedPerMessage*c.surplus)
	return isShort && c.surplus > 0 && f.unmatched == 0 && f.stream.DeletedListFits()
}

// IsDeletedListCheap reports whether the stream's list of deleted revisions is cheaper than a scan.
func (info Info) IsDeletedListCheap() bool {
	return uint64(info.NumDeleted) <= max(minDeleted, deletedPerMessage*info.Msgs)
}

// removeDeleted removes the revisions that the stream lists as deleted.
func (f *Finder) removeDeleted(ctx context.Context) error {
	info, _, err := f.stream.CatchUp(ctx, Known{Deleted: true})
	if err == nil {
		f.match(info)
	}
	return err
}

// scanIfDue finds the differences by a scan, unless background scans have used up their share.
func (f *Finder) scanIfDue(ctx context.Context, c comparison, thorough bool) error {
	if !thorough && time.Now().Before(f.nextScan) {
		return nil
	}
	local := InventoryOf(f.local.Engine(), c.info.LastSeq)
	// PurgeDeletes is by far the most common cause, so the revisions of deleted keys come first.
	from, to := local.deletedRange(f.local.Engine())
	if c.surplus > 0 && to > 0 && !f.audit.Due && f.unmatched == 0 {
		removed, _, err := f.removeByScan(ctx, local, from, to)
		if err != nil || removed >= c.surplus && !thorough {
			return err
		}
		if removed >= c.surplus { // purges after the count can have made up the number
			c, err = f.compareCounts(ctx, Known{}, true)
			if err != nil || c.isEqual() {
				return err
			}
			local = InventoryOf(f.local.Engine(), c.info.LastSeq)
		}
	}
	wasSuspect := f.audit.Due
	// This comes first, because a commit during the scan can ask for another audit.
	f.audit.Due = f.local.HasUnmatchedAfter(c.info.LastSeq)
	_, unmatched, err := f.removeByScan(ctx, local, 1, c.info.LastSeq)
	if err != nil {
		f.audit.Due = f.audit.Due || wasSuspect
		return err
	}
	f.unmatched = unmatched
	f.audited = time.Now()
	f.match(c.info)
	return nil
}

// removeByScan removes the revisions in a range that the stream does not hold. It returns their
// number, and that of the messages that the local bucket cannot hold.
func (f *Finder) removeByScan(ctx context.Context, local *Inventory, from, to uint64) (removed, unmatched int, err error) {
	result, err := f.stream.Scan(ctx, local, from, to)
	if err != nil {
		return 0, 0, err
	}
	f.nextScan = time.Now().Add(scanPause * result.Took)
	gone, err := f.WithOlder(ctx, result.Gone)
	if err != nil {
		return 0, 0, err
	}
	_, removed, err = f.stream.CatchUp(ctx, Known{Lost: gone})
	return removed, result.Unmatched, err
}
