package cluster

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/replica"
)

// leaderLease is how recently a leader must have heard from a quorum. Its peers respond to a
// heartbeat every second, and call an election after at least four seconds without one.
const leaderLease = 2500 * time.Millisecond

func (b *bucket) IsExact(revision uint64) bool { return b.replicator.IsExact(revision) }

// BeforeRead waits until the copy has the writes of this database or, with FreshReads, of all.
func (b *bucket) BeforeRead(ctx context.Context) error {
	owed := b.owed.Load()
	if owed == 0 && !b.remote.FreshReads || seam.IsReplicator(ctx) {
		return nil
	}
	if b.remote.FreshReads {
		return b.CatchUp(ctx)
	}
	err := b.replicator.Reach(ctx, owed)
	if err == nil {
		b.owed.CompareAndSwap(owed, 0)
	}
	return b.explain(ctx, err)
}

// await waits until the copy has a write. If that takes too long, the next read waits instead.
func (b *bucket) await(ctx context.Context, key string, revision uint64) {
	ctx, cancel := context.WithTimeout(ctx, replica.AwaitTimeout)
	defer cancel()
	if b.replicator.Await(ctx, key, revision) == nil {
		return
	}
	for old := b.owed.Load(); old < revision; old = b.owed.Load() {
		b.owed.CompareAndSwap(old, revision)
	}
}

// CatchUp asks the leader for its last revision, and waits for it.
func (b *bucket) CatchUp(ctx context.Context) error {
	before := b.replicator.Revision()
	info, err := b.leaderInfo(ctx)
	if err != nil {
		return err
	}
	if b.isOfAnotherStream(info, before) {
		return b.verify(ctx)
	}
	if err := b.replicator.Reach(ctx, info.State.LastSeq); err != nil {
		return b.explain(ctx, err)
	}
	if b.hasSurplus(info) {
		b.removals.raise()
	}
	if err := b.settle(ctx, &b.changes); err != nil {
		return err
	}
	return b.settle(ctx, &b.removals)
}

// leaderInfo returns the stream info of a server that has all acknowledged writes.
func (b *bucket) leaderInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	for {
		info, err := b.info(ctx)
		if err != nil || isFromLeader(info.Cluster) {
			return info, err
		}
		if err := b.remote.pause(ctx, retryPause); err != nil {
			return nil, err
		}
	}
}

// isFromLeader reports whether a stream info is current. A member without a leader responds too,
// and so does a leader that a partition has deposed.
func isFromLeader(c *jetstream.ClusterInfo) bool {
	if c == nil || len(c.Replicas) == 0 {
		return true
	}
	votes := 1
	for _, peer := range c.Replicas {
		if !peer.Offline && peer.Active < leaderLease && (peer.Active > 0 || peer.Current) {
			votes++
		}
	}
	return c.Leader != "" && 2*votes > 1+len(c.Replicas)
}

// isOfAnotherStream reports whether an info contradicts the copy, which had reached a revision
// before the request.
func (b *bucket) isOfAnotherStream(info *jetstream.StreamInfo, before uint64) bool {
	return info.State.LastSeq < before || !b.replicator.Follows(info.Created)
}

// hasSurplus reports whether the copy, which has reached an info, certainly holds revisions that the
// stream has removed. Later writes can hide a removal, which the replicator's next check then finds.
func (b *bucket) hasSurplus(info *jetstream.StreamInfo) bool {
	c, now := b.copy.Load(), info.TimeStamp.UnixNano()
	held := c.Revisions(&kv.ReplicaPart{Expired: now})
	if c.Revisions(&kv.ReplicaPart{Expired: now, Oldest: info.State.FirstSeq}) < held {
		return true
	}
	later := max(b.replicator.Revision(), info.State.LastSeq) - info.State.LastSeq
	return uint64(held) > info.State.Msgs+later
}
