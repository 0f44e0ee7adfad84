package lease

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
)

var (
	// ErrLost means that the lease could not be renewed in time, that another write has changed the
	// key, or that the bucket was deleted.
	ErrLost = errors.New("lease: lost")
	// ErrReleased is the cause of the context of a lease that was released.
	ErrReleased = errors.New("lease: released")
	// ErrHeld means that another candidate holds the lease.
	ErrHeld = errors.New("held by another candidate")
)

const (
	defaultTTL = 15 * time.Second
	minTTL     = time.Second
	// maxTTL keeps the sum of a TTL and its allowance for clock drift from overflowing, also in the
	// candidates of earlier releases.
	maxTTL = 100 * 365 * 24 * time.Hour
)

// Options configure [Acquire], [TryAcquire] and [Lead].
type Options struct {
	// Holder is the name of the candidate that [Holder] reports. It need not be unique.
	Holder string
	// TTL is how long a lease outlives a holder that has crashed. The default is 15 seconds, and
	// the minimum is 1 second. A TTL above 100 years counts as 100 years.
	TTL time.Duration
	// Logger receives transient errors at level Warn, with the attribute "error". At level Info it
	// receives each other candidate that is found to hold the lease, with the attribute "holder".
	// By default nothing is logged.
	Logger *slog.Logger
}

// A Lease is held until it is released or lost. It is safe for concurrent use.
type Lease struct {
	value     []byte // unique to this lease
	ttl       time.Duration
	markerTTL time.Duration // of the purge marker of a release; 0 for a delete marker
	token     uint64

	ctx     context.Context // cancelled when the lease is released or lost
	cancel  context.CancelCauseFunc
	expiry  *time.Timer // cancels ctx unless the lease is renewed
	expires atomic.Pointer[time.Time]

	// writing is a lock that can be awaited with a context. The renewing goroutine holds it until
	// ctx is cancelled, and then one Release at a time. It guards the following fields.
	writing  chan struct{}
	client   *client
	revision uint64 // of the last write, or 0 once the key no longer belongs to the lease
	// unconfirmed is the time of the first renewal of revision whose outcome is unknown, or zero.
	unconfirmed time.Time
	// mayBeDeleted is set after a release whose outcome is unknown.
	mayBeDeleted bool
}

// Token returns the fencing token: see [Fence].
func (l *Lease) Token() uint64 { return l.token }

// Lost returns a channel that is closed when the lease is released or lost.
func (l *Lease) Lost() <-chan struct{} { return l.ctx.Done() }

// Context returns a context for the work of the holder. It is cancelled with the lease, and
// context.Cause then returns [ErrLost] or [ErrReleased].
func (l *Lease) Context() context.Context { return l.ctx }

// Expires returns the time at which the lease is lost unless it is renewed again. Work that takes
// time to stop can use it to stop before another candidate takes over. The result does not change
// once the lease is released or lost.
func (l *Lease) Expires() time.Time { return *l.expires.Load() }

// start starts to renew a lease. Its TTL counts from the time at which its write was sent.
func (l *Lease) start(revision uint64, sent time.Time) {
	l.token = revision
	l.revision = revision
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	expires := sent.Add(l.ttl)
	l.expires.Store(&expires)
	l.expiry = time.AfterFunc(time.Until(expires), func() { l.cancel(ErrLost) })
	l.client.setTimeouts(holderTimeouts(l.ttl))
	l.writing = make(chan struct{}, 1)
	l.writing <- struct{}{}
	go l.renew()
}

// renewAt returns when the next renewal is due, which is a third of the TTL after the last one.
func (l *Lease) renewAt() time.Time { return l.Expires().Add(l.ttl/3 - l.ttl) }

// renew renews the lease until it is released or lost.
func (l *Lease) renew() {
	defer func() { <-l.writing }()
	defer l.expiry.Stop()
	for next := l.renewAt(); sleepUntil(l.ctx, next); {
		next = l.renewOnce()
	}
}

// renewOnce tries to renew the lease, and returns the time of the next attempt.
func (l *Lease) renewOnce() time.Time {
	sent := time.Now()
	revision, err := l.client.update(l.ctx, l.value, l.revision)
	if err == nil {
		l.renewed(revision, sent)
		return l.renewAt()
	}
	if !jserr.IsConflict(err) && l.unconfirmed.IsZero() {
		l.unconfirmed = sent
	}
	if l.ctx.Err() != nil {
		return sent
	}
	l.client.warn("lease: renewal failed", err)
	switch l.inspect(l.ctx, err) {
	case advanced:
		return l.renewAt()
	case taken, bucketDeleted:
		l.revision = 0
		l.cancel(ErrLost)
	}
	return sent.Add(l.client.retryInterval)
}

// renewed records a write of the lease that was sent no earlier than the given time.
func (l *Lease) renewed(revision uint64, sent time.Time) {
	l.revision = revision
	l.unconfirmed = time.Time{}
	isLate := time.Now().After(l.Expires()) // the timer can lag
	if sent.IsZero() || isLate || l.ctx.Err() != nil || !l.expiry.Stop() {
		return
	}
	expires := sent.Add(l.ttl)
	l.expires.Store(&expires)
	l.expiry.Reset(time.Until(expires))
}

// A finding is what a holder learns from reading its key after a failed write.
type finding int

const (
	unknown  finding = iota // the write should be retried
	advanced                // a renewal has succeeded without a response, and is now recorded
	missing                 // the key has no value, unless the read was stale
	taken                   // the key no longer belongs to the lease
	bucketDeleted
)

// inspect reads the key after a write has failed with writeErr. A server of a cluster can respond
// with an old state, so only a newer revision or a rejected write proves that the lease is lost.
func (l *Lease) inspect(ctx context.Context, writeErr error) finding {
	if hasNoStream(writeErr) && l.client.isBucketDeleted(ctx) {
		return bucketDeleted
	}
	e, err := l.client.get(ctx)
	own := err == nil && bytes.Equal(e.Value(), l.value)
	newer := err == nil && e.Revision() > l.revision
	switch {
	case own && newer:
		l.renewed(e.Revision(), l.unconfirmed)
		return advanced
	case own:
		return unknown
	case newer, jserr.IsConflict(writeErr) && l.unconfirmed.IsZero():
		return taken
	case errors.Is(err, jetstream.ErrKeyNotFound):
		return missing
	}
	return unknown
}

// sleepUntil waits until the given time, and reports false if ctx is done first.
func sleepUntil(ctx context.Context, t time.Time) bool {
	select {
	case <-time.After(time.Until(t)):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
