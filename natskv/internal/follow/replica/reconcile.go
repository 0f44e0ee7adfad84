package replica

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/follow/removal"
)

// This file connects a session to package removal, which decides how to find removed revisions.

// Hint tells the next check where to look for removals: see [removal.Hints.Add].
func (r *Replicator) Hint(last map[string]uint64) { r.hints.Add(last) }

func (s *session) newFinder() *removal.Finder {
	o := removal.Options{Partial: s.layout.partial, Interval: quietInterval, Audit: &s.audit, Hints: &s.hints, Presumed: &s.presumed}
	return removal.New(searched{s}, searched{s}, o)
}

// check catches up with the stream and reconciles removals.
func (s *session) check(ctx context.Context, thorough bool) error {
	if s.target.IsCorrupt() {
		return s.resyncFor("the local bucket is corrupt")
	}
	return s.finder.Check(ctx, thorough)
}

// deletedListFits reports whether the stream's list of deleted revisions is worth requesting, and
// would fit into a reply even if a purge of nearly all messages overtook the request.
func (s *session) deletedListFits() bool {
	state := &s.info.State
	last := max(state.LastSeq, s.applier.position().received)
	worstCase := (last + 1 - min(state.FirstSeq, last)) * uint64(len(strconv.FormatUint(last, 10))+len(","))
	limit := uint64(min(s.link.nc.MaxPayload(), largestPayload)) * 3 / 4 // the rest: config and new writes
	return worstCase <= limit && infoOf(s.info).IsDeletedListCheap()
}

// resyncFor returns the error that replaces a defective local bucket of an unchanged stream. The
// engine cannot insert or rewrite an old revision.
func (s *session) resyncFor(reason string) error {
	return &resyncError{reason: reason, sameHistory: s.unconfirmed == nil, exempt: s.source.TTL != nil}
}

func infoOf(info *jetstream.StreamInfo) removal.Info {
	state := &info.State
	return removal.Info{
		LastSeq: state.LastSeq, Msgs: state.Msgs, NumDeleted: state.NumDeleted, LastTime: state.LastTime, TimeStamp: info.TimeStamp,
	}
}

// searched is a session as a [removal.Stream] and a [removal.Local].
type searched struct{ s *session }

func (x searched) Latest() removal.Info            { return infoOf(x.s.info) }
func (x searched) DeletedListFits() bool           { return x.s.deletedListFits() }
func (x searched) Engine() seam.Engine             { return x.s.engine() }
func (x searched) StartTally(after uint64)         { x.s.applier.startTally(after) }
func (x searched) StopTally()                      { x.s.applier.stopTally() }
func (x searched) HasUnmatchedAfter(r uint64) bool { return x.s.applier.hasUnmatchedAfter(r) }

func (x searched) SizeBefore(isLater func(removal.Growth) bool, after uint64) int {
	return x.s.applier.sizeBefore(isLater, after)
}

func (x searched) Hurry() (relax func()) {
	before := x.s.urgent
	x.s.urgent = true
	return func() { x.s.urgent = before }
}

func (x searched) CatchUp(ctx context.Context, known removal.Known) (removal.Info, int, error) {
	response, removed, err := x.s.catchUp(ctx, known)
	if err != nil {
		return removal.Info{}, 0, err
	}
	info := infoOf(response.StreamInfo)
	info.Sent = response.sent
	return info, removed, nil
}

func (x searched) Count(ctx context.Context, from uint64, needsLeader bool) (removal.Count, error) {
	return x.s.countMessages(ctx, from, needsLeader)
}

func (x searched) FindGone(ctx context.Context, suspects []*engine.Version, needsLeader bool) ([]uint64, error) {
	return x.s.findGone(ctx, suspects, needsLeader)
}

func (x searched) Absent(ctx context.Context, revisions []uint64) ([]uint64, error) {
	return x.s.absentOf(ctx, revisions, nil, true)
}

func (x searched) Scan(ctx context.Context, local *removal.Inventory, from, to uint64) (removal.Scan, error) {
	if err := x.s.pace(ctx); err != nil {
		return removal.Scan{}, err
	}
	began := time.Now()
	result, err := x.s.scan(ctx, local, listing{from: from, to: to, needsLeader: true})
	if err != nil {
		return removal.Scan{}, err
	}
	if result.missing != 0 {
		return removal.Scan{}, x.s.resyncFor(fmt.Sprintf("the local bucket lacks revision %d", result.missing))
	}
	return removal.Scan{Gone: result.gone, Unmatched: result.unmatched, Took: time.Since(began)}, nil
}
