package backend

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A stream info involves no quorum, so a deposed leader responds too, without the writes of its
// successor. This file applies the rule of linearizable reads, which natskv/internal/cluster/leader.go
// explains: the leader has heard from all its peers recently, or from a majority since the read began.

const (
	// leaderLease is how long a peer that the leader has heard from calls no election.
	leaderLease = 2500 * time.Millisecond
	// heartbeatPoll is the pause between two requests that wait for a heartbeat, which comes every second.
	heartbeatPoll = 250 * time.Millisecond
)

// leaderInfo returns the info of a bucket's stream, and whether it includes all writes that were
// acknowledged before the call. While a minority is silent, it waits for a heartbeat of the others.
func (s *Server) leaderInfo(ctx context.Context, bucket string) (_ *jetstream.StreamInfo, isCurrent bool, err error) {
	for began := time.Now(); ; {
		elapsed := time.Since(began)
		stream, err := s.js.Stream(ctx, streamName(bucket))
		if err != nil {
			return nil, false, err
		}
		info := stream.CachedInfo()
		if isFromLeader(info, elapsed) {
			return info, true, nil
		}
		if !isFromLeader(info, leaderLease) { // waiting cannot help
			return info, false, nil
		}
		select {
		case <-time.After(heartbeatPoll):
		case <-ctx.Done():
			return nil, false, ctx.Err()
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
