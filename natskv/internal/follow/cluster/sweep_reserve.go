package cluster

import (
	"context"

	"github.com/revkv/kv/internal/outer/onserver"
)

// A full bucket rejects a rollup like any other message, even though the rollup would free space.
// If a database that must not purge filled its bucket to the last byte, it could never sweep again,
// and the bucket would stay full after all its keys had been deleted and their markers had expired.
//
// Such a database therefore leaves room for one rollup, the reserve. It treats the bucket as full
// if a commit would use that room. To avoid a request for each commit, it estimates the size of the
// stream from the cache, and asks the server only near the limit. Concurrent commits and other
// clients can still take the reserve.

// A usage is the last measurement of a bucket, from which estimateSize extrapolates: the stream's
// last revision and its bytes, and the bytes of the keys and values in the cache at that time.
type usage struct {
	revision       uint64
	stream, cached int64
}

// takesReserve reports whether a plan would leave the bucket too full for a sweep by this database.
func (b *bucket) takesReserve(ctx context.Context, p *plan) bool {
	s := p.settings
	mayNeedRollups := s.keepsMarkers() && s.DeleteMarkerTTL > 0 && s.stream.AllowRollup && s.stream.AllowMsgTTL
	if !mayNeedRollups || s.MaxBytes <= 0 || s.Evict || b.sweeper.access.isGranted() {
		return false
	}
	limit := s.MaxBytes - p.storedSize() - int64(storedOverhead+len(p.messages[0].Subject))
	if b.estimateSize() <= limit || !p.addsRevisions() {
		return false
	}
	info, err := b.info(ctx)
	if err != nil {
		return false // the commit reports its own errors
	}
	b.sweeper.usage.Store(&usage{info.State.LastSeq, int64(info.State.Bytes), b.engine().HeldBytes()})
	return int64(info.State.Bytes) > limit && b.lacksPurges(ctx)
}

// estimateSize returns about the largest size that the stream can have, without a request.
func (b *bucket) estimateSize() int64 {
	var last usage
	if known := b.sweeper.usage.Load(); known != nil {
		last = *known
	}
	written := int64(max(b.replicator.Revision(), last.revision) - last.revision)
	return last.stream + max(b.engine().HeldBytes()-last.cached, 0) + written*int64(storedOverhead+len(b.prefix))
}

// addsRevisions reports whether a plan has a message that replaces no older one.
func (p *plan) addsRevisions() bool {
	for i, m := range p.messages {
		held := len(p.bucket.engine().HeldOf(p.writes[i].Key))
		replaces := held >= int(p.settings.History) || held > 0 && onserver.Header(m.Header).RemovesHistory()
		if !replaces {
			return true
		}
	}
	return false
}

// lacksPurges reports whether the permission to purge is denied. It tests that by purging a subject
// that no key has. Concurrent writes share the result.
func (b *bucket) lacksPurges(ctx context.Context) bool {
	if b.sweeper.testing.LockContext(ctx) != nil {
		return false // the commit reports its own errors
	}
	defer b.sweeper.testing.Unlock()
	if b.sweeper.access.isGranted() {
		return false
	}
	if b.sweeper.denied.isWithin(minDenialPause) {
		return true
	}
	request := b.purgeRequest("", 1)
	request.Subject = peerSubject + b.name
	if b.remote.findDenialOf(ctx, b.purgeMessage(request)) != nil {
		b.sweeper.denied.set()
		return true
	}
	if ctx.Err() == nil && b.remote.nc.IsConnected() {
		b.sweeper.access.grant()
	}
	return false
}
