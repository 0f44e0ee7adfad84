package cluster

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
)

// maxQuorumPause is the longest pause between two requests that wait for a heartbeat.
const maxQuorumPause = 50 * time.Millisecond

// leaderInfo returns a stream info that includes all writes that were acknowledged before the call.
// [onserver.Group.IsFromLeader] has the rule for that.
func (b *bucket) leaderInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	return b.leaderInfoSince(ctx, time.Now())
}

// leaderInfoSince returns the stream info of a server that was the leader at the time began or
// later.
func (b *bucket) leaderInfoSince(ctx context.Context, began time.Time) (*jetstream.StreamInfo, error) {
	for pause := time.Millisecond; ; pause = min(2*pause, maxQuorumPause) {
		elapsed := time.Since(began)
		info, err := b.info(ctx)
		if err != nil || groupOf(info).IsFromLeader(elapsed) {
			return info, err
		}
		if err := b.remote.pause(ctx, pause); err != nil {
			return nil, err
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
