package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/follow/removal"
)

// A session may only continue a local bucket whose history the stream shares. The stream's creation
// time cannot decide that: a restored stream keeps it and reuses revisions, and servers 2.10 to
// 2.12 change it when they restart. So the replicator looks for the newest revision that both sides
// hold, and compares its timestamp. The local bucket's newer revisions must then have been
// overwritten.

// firstWindow is how many of the local bucket's newest revisions resume compares first. The window
// then doubles, so that at most one header arrives for each revision that has vanished.
const firstWindow = 16

// An unconfirmed is the part of the local bucket that resume has not found in the stream.
type unconfirmed struct {
	local     *removal.Inventory
	vanished  []uint64 // the revisions after the newest common one
	unrelated bool     // there is no common revision, and the identity differs
}

// resume returns the revision after which the local bucket continues, or a resyncError.
func (s *session) resume(ctx context.Context) (newest uint64, err error) {
	switch {
	case s.resync != nil:
		return 0, s.resync
	case s.target == nil:
		return 0, &resyncError{reason: "there is no local bucket"}
	case !slices.Equal(s.source.Only, s.opts.Only):
		return 0, &resyncError{reason: "the selection of keys has changed"}
	}
	local, err := s.target.Bucket().Status(ctx)
	if err != nil && ctx.Err() == nil {
		return 0, &resyncError{reason: err.Error()}
	}
	if err != nil {
		return 0, err
	}
	state := &s.info.State
	if state.LastSeq < local.Newest {
		return 0, s.streamIsShorter(local.NewestCreated)
	}
	s.behind = nil
	unchanged := state.LastSeq == local.Newest && s.target.Created(local.Newest) == state.LastTime.UnixNano()
	if !unchanged {
		if err := s.findCommon(ctx, local.Newest); err != nil {
			return 0, err
		}
	}
	if s.unconfirmed == nil {
		s.acceptIdentity()
	}
	return local.Newest, s.checkTTL(s.info)
}

// A shortfall is a wait for a stream that ends before the local bucket.
//
// A follower can deliver writes that a leader with a slow disk is still storing, so the wait lasts
// while the stream catches up. But a restored stream grows too, and would in the end overtake the
// local bucket unnoticed. The two differ in the times of their writes: those that a slow leader
// lacks precede the wait, and those of another stream are new.
type shortfall struct {
	began       time.Time
	serverBegan time.Time // the same moment by the server's clock
	advanced    time.Time // when the stream last caught up, or began
	last        uint64    // the stream's last revision at that time
}

func newShortfall(info *jetstream.StreamInfo) *shortfall {
	now := time.Now()
	return &shortfall{began: now, serverBegan: info.TimeStamp, advanced: now, last: info.State.LastSeq}
}

// observe records whether the stream has advanced by writes from before the wait.
func (f *shortfall) observe(state *jetstream.StreamState) {
	if state.LastSeq > f.last && state.LastTime.Before(f.serverBegan) {
		f.advanced = time.Now()
		f.last = state.LastSeq
	}
}

// streamIsShorter returns the error for a stream that ends before the local bucket, whose last
// write was at the time written. Unless it is evidently another stream, it gets time to catch up. A
// member without a leader proves nothing.
func (s *session) streamIsShorter(written time.Time) error {
	if isLeaderless(s.info) {
		s.behind = nil
		return errBehind
	}
	if s.behind == nil {
		s.behind = newShortfall(s.info)
	}
	state := &s.info.State
	s.behind.observe(state)
	recreated := state.LastSeq == 0 && !s.source.Matches(IdentityOf(s.info))
	diverged := !written.IsZero() && state.LastTime.After(written)
	if recreated || diverged || time.Since(s.behind.advanced) > behindTimeout {
		return &resyncError{reason: "the stream has been recreated or restored"}
	}
	if time.Since(s.behind.began) > maxHold {
		s.noteStall(s.info, true)
	}
	s.backoff = min(s.backoff, behindTimeout/10)
	return errBehind
}

// isLeaderless reports whether an info comes from a member without a leader, which can lag for long.
func isLeaderless(info *jetstream.StreamInfo) bool {
	return isReplicated(info) && info.Cluster.Leader == ""
}

// findCommon scans backwards from the local bucket's newest revision until it finds one that the
// stream holds too. It sets s.unconfirmed if that is not the newest.
func (s *session) findCommon(ctx context.Context, newest uint64) error {
	local := removal.InventoryOf(s.engine(), newest)
	local.Omit(removal.Expired(s.engine(), s.info.TimeStamp))
	var common uint64
	oldest := max(s.info.State.FirstSeq, 1)
	for window, to := firstWindow, newest; common == 0 && to >= oldest; window *= 2 {
		from := oldest
		if n := len(local.Revisions); window < n {
			from = max(from, local.Revisions[n-window])
		}
		// For each revision that is gone, a higher limit would admit the header of a later message.
		result, err := s.scan(ctx, local, listing{from: from, to: to, limit: firstWindow + 1})
		if err != nil {
			return err
		}
		if result.missing != 0 {
			return errNotHeld(result.missing)
		}
		common = result.common
		to = from - 1
	}
	if vanished := local.Between(common+1, newest); len(vanished) > 0 {
		unrelated := common == 0 && !s.source.Matches(IdentityOf(s.info))
		s.unconfirmed = &unconfirmed{local: local, vanished: slices.Clone(vanished), unrelated: unrelated}
	}
	return nil
}

// confirmHistory completes resume once the feed has caught up, and returns the revisions that have
// vanished. Usually the pending records overwrite them. Otherwise they were removed, or the stream
// is an older backup, which holds revisions that the local bucket has trimmed.
func (s *session) confirmHistory(ctx context.Context) (vanished []uint64, err error) {
	u := s.unconfirmed
	if u == nil {
		return nil, nil
	}
	if !s.applier.supersedes(u.vanished) {
		if u.unrelated {
			return nil, &resyncError{reason: "the stream has been recreated"}
		}
		if err := s.checkNotOlder(ctx, u); err != nil {
			return nil, err
		}
		if u.vanished, err = s.finder.WithOlder(ctx, u.vanished); err != nil {
			return nil, err
		}
	}
	s.unconfirmed = nil
	s.acceptIdentity()
	return u.vanished, nil
}

// checkNotOlder returns a resyncError if the stream holds a revision that a vanished one has trimmed.
func (s *session) checkNotOlder(ctx context.Context, u *unconfirmed) error {
	for rest := s.engine().HeldAt(u.vanished...); len(rest) > 0; {
		l := listing{from: 1, to: u.vanished[0], needsLeader: true}
		n := len(rest)
		if others := len(u.local.Revisions) - len(u.vanished); others > max(n, removal.SmallBucket) && !s.lacksFilters {
			l.keys, n = s.firstKeys(rest)
		}
		result, err := s.scan(ctx, u.local, l)
		if err != nil {
			return err
		}
		if result.missing != 0 {
			return errNotHeld(result.missing)
		}
		rest = rest[n:]
	}
	return nil
}

func errNotHeld(revision uint64) error {
	return &resyncError{reason: fmt.Sprintf("the stream holds revision %d, and the local bucket does not", revision)}
}

// checkTTL returns a resyncError if the entries of the local bucket carry a TTL that the bucket has
// changed.
func (s *session) checkTTL(info *jetstream.StreamInfo) error {
	if s.source.TTL != nil && *s.source.TTL != info.Config.MaxAge {
		return s.resyncFor("the bucket's TTL has changed")
	}
	return nil
}
