package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
)

// This file has what package cluster needs of a replicator to write through its cache.

// An Owner makes the local bucket of a replicator a writable cache. Such a replicator stops when
// the stream is deleted, and does not stop with the database: the owner closes it.
type Owner interface {
	// Config returns the configuration of the cache of a stream.
	Config(stream *jetstream.StreamConfig) (kv.Config, error)
	// Adopt is called before the first cache of a stream is published. A resync of the same stream
	// replaces only the contents of that cache.
	Adopt(local *kv.Replica, created time.Time)
	// TurnEnded is called with the TurnHeader of a message when the cache has it. It must not wait.
	TurnEnded(name string)
	// ConnectionClosed is called after the last change of the cache, if the connection is closed.
	ConnectionClosed()
}

const (
	// ownedSilence is how long the feed of an owner may deliver nothing, not even a heartbeat,
	// before a check.
	ownedSilence = 1500 * time.Millisecond

	// feedPlacements is how often an owner tries to get a feed on the leader. With three members, all
	// miss in one of 40 openings.
	feedPlacements = 8

	// exactAfter is how long Reach waits for the feed or a tail before it asks for a check.
	exactAfter = 50 * time.Millisecond
)

// A timing says how soon a replicator gives up on a server.
type timing struct {
	heartbeat  time.Duration // of the feed
	stall      time.Duration // see stallTimeout
	request    time.Duration // the shortest timeout
	maxBackoff time.Duration
}

// timingOf returns the timing of a replicator. That of an owner is short, because writes wait for it.
func timingOf(o *Options) timing {
	if o.Owner == nil {
		return timing{heartbeat: feedHeartbeat, stall: stallTimeout, request: minRequestTimeout, maxBackoff: maxBackoff}
	}
	t := timing{heartbeat: time.Second, stall: 500 * time.Millisecond, request: time.Second, maxBackoff: time.Second}
	if o.MayRest {
		t.heartbeat = restingHeartbeat
	}
	return t
}

func (r *Replicator) isOwned() bool { return r.opts.Owner != nil }

// isPermanent reports whether the failure of a session needs an operator, so that the callers of an
// owner should not wait for the next session.
func isPermanent(err error) bool {
	return errors.Is(err, nats.ErrPermissionViolation) ||
		errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, errCacheFault) ||
		lacksSlot(err)
}

// Done returns a channel that is closed when the replicator has stopped.
func (r *Replicator) Done() <-chan struct{} { return r.done }

// Err returns why the replicator has stopped for good, or nil.
func (r *Replicator) Err() error { return r.snapshot().fatal }

// Doubt makes the next check compare histories, because the stream may have been replaced.
func (r *Replicator) Doubt() { r.doubted.Store(true) }

// Follows reports whether the replicator has last checked a stream that was created at a time.
func (r *Replicator) Follows(created time.Time) bool { return r.snapshot().created.Equal(created) }

// IsExact reports whether the cache at a revision is known to be a state that the stream has had.
func (r *Replicator) IsExact(revision uint64) bool {
	return revision == 0 || revision > r.inexact.Load()
}

// Reach waits until the cache is exact, and reflects every write up to a revision.
func (r *Replicator) Reach(ctx context.Context, revision uint64) error {
	reached := func(s status) bool { return s.exact >= revision && r.IsExact(s.Revision) }
	if reached(r.snapshot()) {
		return nil
	}
	soon, cancel := context.WithTimeout(ctx, exactAfter)
	defer cancel()
	if err := r.wait(soon, reached); err == nil || ctx.Err() != nil {
		return err
	}
	call := r.requestCheck()
	return r.wait(ctx, func(s status) bool { return reached(s) || s.answered >= call })
}

// AwaitCache waits for the first cache.
func (r *Replicator) AwaitCache(ctx context.Context) error {
	return r.wait(ctx, func(s status) bool { return !s.created.IsZero() })
}

// AwaitChange waits until the cache has passed a revision.
func (r *Replicator) AwaitChange(ctx context.Context, revision uint64) error {
	return r.wait(ctx, func(s status) bool { return s.Revision > revision })
}

// moveFeedToLeader replaces the feed until the server has placed it on the stream's leader. Another
// member learns of a write only after the writer has, which then waits for its cache. If a member
// is down, a request could time out, so the feed stays.
func (s *session) moveFeedToLeader(ctx context.Context) error {
	isDown := func(peer *jetstream.PeerInfo) bool { return peer.Offline || peer.Active > ownedSilence }
	for range feedPlacements {
		if s.feed.onLeader || slices.ContainsFunc(s.info.Cluster.Replicas, isDown) {
			break
		}
		s.stopFeed()
		if err := s.startFeed(ctx); err != nil {
			return err
		}
	}
	return nil
}

// publishOwned is publish for an owner. Only a recreated stream gets a new bucket.
func (s *session) publishOwned() error {
	old := s.served.Load()
	recreated := old == nil || old.history != s.history && !s.servedStream.Matches(s.source.Identity)
	if recreated {
		s.opts.Owner.Adopt(s.target, s.source.Created)
		s.namePositions()
		return s.publish()
	}
	if err := inside.KV.Replace(old.replica, s.target); err != nil {
		return err
	}
	_ = s.target.Close() // the next Open of a cache removes what remains
	s.target = old.replica
	s.namePositions()
	s.awaited.Store(0)
	s.serve()
	s.switching.Store(false)
	return nil
}

// kind returns what the manual calls the local bucket, for the log.
func (r *Replicator) kind() string {
	if r.isOwned() {
		return "cache"
	}
	return "replica"
}
