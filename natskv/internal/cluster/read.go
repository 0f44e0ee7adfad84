package cluster

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/replica"
)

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
func (b *bucket) CatchUp(ctx context.Context) error { return b.reach(ctx, b.leaderInfo) }

// advance is CatchUp before a guarded commit, which is safe even if a deposed leader has responded.
func (b *bucket) advance(ctx context.Context) error { return b.reach(ctx, b.info) }

// reach requests a stream info, and waits until the copy reflects it.
func (b *bucket) reach(ctx context.Context, request func(context.Context) (*jetstream.StreamInfo, error)) error {
	before := b.replicator.Revision()
	info, err := request(ctx)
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
