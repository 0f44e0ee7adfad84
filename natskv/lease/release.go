package lease

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
)

// Release releases the lease, so that another candidate can take it at once. It returns [ErrLost]
// if the lease was already lost, and still deletes the key if no other write has changed it. After
// any other error the lease expires by itself. A second Release of a released lease returns nil.
//
// If another client has changed the key since the last renewal, there is nothing to release. Release
// then returns nil, and [Options.Logger] receives ErrLost.
//
// Release retries transient errors for 15 seconds, or if ctx has a later deadline, until the lease
// expires. If ctx is already done, as it often is during a shutdown, Release still tries for a
// third of the TTL, up to 15 seconds.
//
// Release leaves a delete marker. In a bucket with a LimitMarkerTTL that has neither a TTL nor a
// history, it leaves a purge marker instead, which expires after that time.
func (l *Lease) Release(ctx context.Context) error {
	l.cancel(ErrReleased)
	ctx, cancel := l.releaseContext(ctx)
	defer cancel()
	err := l.remove(ctx)
	if err == ErrLost || context.Cause(l.ctx) == ErrLost {
		return ErrLost
	}
	if err != nil {
		return fmt.Errorf("lease: release %q: %w", l.client.key, err)
	}
	return nil
}

// releaseGrace is how long a release may take once its context is done.
func (l *Lease) releaseGrace() time.Duration { return min(l.ttl/3, patience) }

// releaseContext returns the context that limits a release.
func (l *Lease) releaseContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Err() != nil {
		return context.WithTimeout(context.WithoutCancel(ctx), l.releaseGrace())
	}
	if context.Cause(l.ctx) == ErrLost { // the server is probably unreachable
		return context.WithTimeout(ctx, l.releaseGrace())
	}
	if _, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, max(patience, time.Until(l.Expires())))
	}
	return context.WithTimeout(ctx, patience)
}

// remove deletes the key if it still belongs to the lease. It returns ErrLost if the bucket has been
// deleted.
func (l *Lease) remove(ctx context.Context) error {
	select {
	case l.writing <- struct{}{}:
		defer func() { <-l.writing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	// The lease no longer depends on a quick retry, and a slow link must not prevent the release.
	l.client.maxTimeout = max(l.client.maxTimeout, requestTimeout)
	for l.revision > 0 {
		sent := time.Now()
		err := l.writeMarker(ctx)
		if err == nil {
			break
		}
		if !jserr.IsConflict(err) && !hasNoStream(err) {
			l.mayBeDeleted = true
		}
		if ctx.Err() != nil || isPermanent(err) {
			return err
		}
		found := l.inspect(ctx, err)
		switch {
		case found == advanced:
			continue
		case found == bucketDeleted:
			l.revision = 0
			return ErrLost
		case found == taken, found == missing && jserr.IsConflict(err):
			l.disown()
			return nil
		case !jserr.IsConflict(err) && !isTransient(err):
			return err
		}
		l.client.warn("lease: release failed", err)
		if !sleepUntil(ctx, sent.Add(l.client.retryInterval)) {
			return after(ctx.Err(), err)
		}
	}
	l.revision = 0
	return nil
}

// disown records that the key no longer belongs to the lease, and logs that unless a release of
// this lease can be the cause.
func (l *Lease) disown() {
	l.revision = 0
	if !l.mayBeDeleted {
		l.client.warn("lease: the key was changed before the release", ErrLost)
	}
}

// writeMarker deletes the key, on condition that its revision is that of the lease.
func (l *Lease) writeMarker(ctx context.Context) error {
	c := l.client
	last := jetstream.LastRevision(l.revision)
	if l.markerTTL > 0 {
		err := c.do(ctx, func(ctx context.Context) error {
			return c.bucket.Purge(ctx, c.key, last, jetstream.PurgeTTL(l.markerTTL))
		})
		if !isPermanent(err) {
			return err
		}
		l.markerTTL = 0 // the configuration has changed, or the headers exceed the size limit
	}
	return c.do(ctx, func(ctx context.Context) error { return c.bucket.Delete(ctx, c.key, last) })
}
