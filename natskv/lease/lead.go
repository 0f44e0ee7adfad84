package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// Lead elects a leader: it waits for the lease of a key, and calls work while it holds the lease.
// If the lease is lost, the context of work is cancelled and Lead waits for the lease again. If
// work returns earlier, Lead releases the lease and returns the error of work. It also returns the
// errors of [Acquire]. A failed release is logged and not returned.
//
// When ctx is done, Lead tries to release the lease for at most a third of the TTL, and returns the
// error of ctx. If work has then failed with another error, the result matches both.
//
//	err := lease.Lead(ctx, bucket, "leader", lease.Options{Holder: hostname}, func(ctx context.Context, token uint64) error {
//		return schedule(ctx, token) // until ctx ends
//	})
func Lead(ctx context.Context, b jetstream.KeyValue, key string, o Options, work func(ctx context.Context, token uint64) error) error {
	for {
		l, err := Acquire(ctx, b, key, o)
		if err != nil {
			return err
		}
		err = l.lead(ctx, work)
		switch {
		case ctx.Err() != nil:
			return shutdownError(ctx.Err(), err)
		case !errors.Is(context.Cause(l.ctx), ErrLost):
			return err
		}
		l.client.warn("lease: leadership lost", cmp.Or(err, ErrLost))
	}
}

// shutdownError combines the error of a context and that of the work, which may be nil.
func shutdownError(ctxErr, workErr error) error {
	switch {
	case workErr == nil:
		return ctxErr
	case errors.Is(workErr, ctxErr):
		return workErr
	}
	return fmt.Errorf("%w (after %w)", workErr, ctxErr)
}

// lead calls work with a context that is cancelled with ctx or with the lease, and then releases
// the lease, even if work panics.
func (l *Lease) lead(ctx context.Context, work func(ctx context.Context, token uint64) error) error {
	defer l.stepDown(ctx)
	workCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	unregister := context.AfterFunc(l.ctx, func() { cancel(context.Cause(l.ctx)) })
	defer unregister()
	return work(workCtx, l.token)
}

// stepDown releases the lease. A shutdown that cancels ctx must not interrupt that, or the next
// leader would have to wait for a TTL. After an error the lease expires by itself.
func (l *Lease) stepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.releaseGrace())
	defer cancel()
	if err := l.Release(ctx); err != nil && err != ErrLost {
		l.client.warn("lease: release failed", err)
	}
}
