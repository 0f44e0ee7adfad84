package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A linearizable read needs the last revision from the current leader. But a stream info involves
// no quorum: a member without a leader responds too, and so does a leader that a partition has
// deposed, which lacks the writes of its successor. The name of the leader in the info therefore
// proves nothing.
//
// The info also says when the leader last heard from each peer, and peers respond to a heartbeat
// every second. The responding leader has all acknowledged writes in two cases:
//
//   - It has heard from every peer within leaderLease. None of them can have called an election,
//     which takes four seconds without a heartbeat.
//   - It has heard from a majority after the read began. In a quiet bucket, the read must wait for
//     the next heartbeat for that.
//
// A majority within the lease would not be enough. Suppose that the leader A heard from B half a
// second ago, and from C five seconds ago. C may have called an election since, and B would vote
// for it at once, although B has just heard from A. So one silent peer forces the second case.

const (
	leaderLease = 2500 * time.Millisecond

	// maxQuorumPause is the longest pause between two requests that wait for a heartbeat.
	maxQuorumPause = 50 * time.Millisecond
)

// leaderInfo returns a stream info that includes all writes that were acknowledged before the call.
func (b *bucket) leaderInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	return b.leaderInfoSince(ctx, time.Now())
}

// leaderInfoSince returns the stream info of a server that was the leader at the time began or
// later.
func (b *bucket) leaderInfoSince(ctx context.Context, began time.Time) (*jetstream.StreamInfo, error) {
	for pause := time.Millisecond; ; pause = min(2*pause, maxQuorumPause) {
		elapsed := time.Since(began)
		info, err := b.info(ctx)
		if err != nil || isFromLeader(info, elapsed) {
			return info, err
		}
		if err := b.remote.pause(ctx, pause); err != nil {
			return nil, err
		}
	}
}

// isFromLeader reports whether a stream info is current for a read. elapsed is the time from the
// beginning of the read to the request of this info.
func isFromLeader(info *jetstream.StreamInfo, elapsed time.Duration) bool {
	c := info.Cluster
	if c == nil {
		return true
	}
	if len(c.Replicas) == 0 { // a member that has just started can know no peers
		return c.Leader != "" || info.Config.Replicas <= 1
	}
	isLeader := func(peer *jetstream.PeerInfo) bool { return peer.Name == c.Leader }
	if c.Leader == "" || slices.ContainsFunc(c.Replicas, isLeader) { // another member has responded
		return false
	}
	members := 1 + len(c.Replicas)
	return heardWithin(c, leaderLease) == members || 2*heardWithin(c, min(elapsed, leaderLease)) > members
}

// heardWithin counts the leader and the peers that it has heard from within a time.
func heardWithin(c *jetstream.ClusterInfo, d time.Duration) int {
	n := 1
	for _, peer := range c.Replicas {
		wasHeard := peer.Active > 0 || peer.Current
		if wasHeard && peer.Active < d {
			n++
		}
	}
	return n
}
