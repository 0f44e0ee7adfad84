package cluster

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/follow/replica"
)

// A purge names a stream and a revision, and cannot have a guard. If the bucket is recreated or
// restored during a call, the same revision stands for another write. Suppose that an Erase purges
// the key a up to revision 40, the connection breaks, and the bucket is recreated with a new value
// of a at revision 3. A plain retry, or the client's own buffer for reconnects, would erase that
// value.
//
// So purges are sent in rounds. A check of the stream precedes each round, including a repeated
// one, and nothing is sent after a reconnect that the check has not seen. That narrows the race,
// but cannot close it: the round in flight can still reach the new stream.

const opErase = "erase in bucket"

// A pin remembers the stream history in which the revisions of a cache were read, so that a caller
// can check that the stream still has that history before it purges them.
type pin struct {
	bucket *bucket
	cache  *kv.Replica
	local  *replica.Local

	// As of the last check:
	reconnects uint64
	lastSeq    uint64
	lastTime   time.Time
}

// pin returns a pin for the present history of a cache, which can already be obsolete.
func (b *bucket) pin(cache *kv.Replica) *pin {
	return &pin{bucket: b, cache: cache, local: b.replicator.Local(), reconnects: b.noteReconnect()}
}

// check asks the server, and returns an error if the stream has another history. It waits during an
// outage. Unlike advance, it does not wait for the cache to reflect the purges so far.
func (p *pin) check(ctx context.Context) error {
	b := p.bucket
	p.reconnects = b.noteReconnect()
	before := b.replicator.Revision()
	info, err := b.info(ctx)
	if err != nil {
		return err
	}
	p.observe(info)
	if b.isOfAnotherStream(info, before) {
		b.suspectReplacement()
	}
	if err := b.settle(ctx, &b.changes); err != nil {
		return err
	}
	// A feed ends with its stream. So if the stream was replaced, the replicator needs a new feed
	// to reach this revision, and compares the histories first.
	if err := b.replicator.Reach(ctx, info.State.LastSeq); err != nil {
		return b.explain(ctx, err)
	}
	return p.err()
}

// observe flags the stream as possibly replaced if its last revision has another timestamp than the
// cache or the previous check has seen. Nothing else in the info may reveal a restore, because a
// restored stream keeps its creation time, and can have reached the same revision again.
func (p *pin) observe(info *jetstream.StreamInfo) {
	state := &info.State
	known := p.cache.Created(state.LastSeq)
	if known == 0 && p.lastSeq == state.LastSeq && !p.lastTime.IsZero() {
		known = p.lastTime.UnixNano()
	}
	if known != 0 && state.Msgs > 0 && known != state.LastTime.UnixNano() {
		p.bucket.suspectReplacement()
	}
	p.lastSeq = state.LastSeq
	p.lastTime = state.LastTime
}

// err returns an error if the replicator has found another history.
func (p *pin) err() error {
	b := p.bucket
	if b.cache.Load() != p.cache {
		return &kv.BucketError{Op: opErase, Bucket: b.name, Err: kv.ErrBucketDeleted}
	}
	if !b.replicator.Local().HasHistoryOf(p.local) {
		return &kv.BucketError{Op: opErase, Bucket: b.name, Reason: "the bucket was restored during the call", Err: kv.ErrPositionLost}
	}
	return nil
}

// interruption returns why nothing must be sent before the next check, or nil. The client would
// buffer a request during an outage, and deliver it to whichever stream it then finds.
func (p *pin) interruption(ctx context.Context) error {
	r := p.bucket.remote
	if !r.nc.IsConnected() || r.nc.Stats().Reconnects != p.reconnects {
		return errDisconnected
	}
	return r.interruption(ctx)
}

// A purge removes the messages of a pattern up to a revision.
type purge struct {
	pattern string
	last    uint64
}

// purgesOf returns the purges of the keys of versions, up to these versions.
func purgesOf(versions []*engine.Version) []purge {
	purges := make([]purge, len(versions))
	for i, v := range versions {
		purges[i] = purge{v.Key, v.Revision}
	}
	return purges
}

// send sends each purge at most once, and returns how many messages it has removed, or its error.
// The timeout is the longest time between two responses: see [onserver.SendPurges].
func (p *pin) send(ctx context.Context, purges []purge, timeout time.Duration) (counts []int, errs []error) {
	b := p.bucket
	counts = make([]int, len(purges))
	errs = onserver.SendPurges(ctx, len(purges), timeout, func(round context.Context, i int) error {
		send := apiSender[purgeResponse](b.remote, b.purgeAPI(), b.purgeRequest(purges[i].pattern, purges[i].last))
		response, err := request(round, b.remote, b.purgeAPI(), time.Duration(len(purges))*timeout, func(short context.Context) (purgeResponse, error) {
			if err := p.interruption(ctx); err != nil {
				return purgeResponse{}, err
			}
			return send(short)
		})
		counts[i] = response.Purged
		return err
	})
	return counts, errs
}

// suspectReplacement makes the next write wait until the replicator has compared the histories.
func (b *bucket) suspectReplacement() {
	b.replicator.Doubt()
	b.changes.raise()
}
