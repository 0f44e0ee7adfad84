package backend

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
)

// A stream info involves no quorum, so a deposed leader responds too, without the writes of its
// successor. This file applies the rule of linearizable reads: see [onserver.Group.IsFromLeader].

// heartbeatPoll is the pause between two requests that wait for a heartbeat, which comes every second.
const heartbeatPoll = 250 * time.Millisecond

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
		if groupOf(info).IsFromLeader(elapsed) {
			return info, true, nil
		}
		if !groupOf(info).IsFromLeader(onserver.LeaderLease) { // waiting cannot help
			return info, false, nil
		}
		select {
		case <-time.After(heartbeatPoll):
		case <-ctx.Done():
			return nil, false, ctx.Err()
		}
	}
}

// groupOf returns the group in a stream info. Without a cluster, it has one member.
func groupOf(info *jetstream.StreamInfo) onserver.Group {
	if info.Cluster == nil {
		return onserver.Group{Replicas: 1}
	}
	g := onserver.Group{Replicas: info.Config.Replicas, Leader: info.Cluster.Leader}
	for _, peer := range info.Cluster.Replicas {
		g.Peers = append(g.Peers, onserver.Peer{Name: peer.Name, Current: peer.Current, Active: peer.Active})
	}
	return g
}
