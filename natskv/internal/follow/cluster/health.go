package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// pingTimeout limits a Ping whose context has no deadline, such as that of an HTTP request.
const pingTimeout = 5 * time.Second

// Ping checks the leader and the cache of each open bucket or, if there is none, JetStream.
func (r *remote) Ping(ctx context.Context) error {
	switch {
	case r.nc.IsClosed():
		return fmt.Errorf("kv: ping: %w", nats.ErrConnectionClosed)
	case !r.nc.IsConnected():
		return fmt.Errorf("kv: ping: %w", nats.ErrDisconnected)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pingTimeout)
		defer cancel()
	}
	buckets := r.served()
	if len(buckets) == 0 {
		return r.pingJetStream(ctx)
	}
	errs := make([]error, len(buckets))
	var pings sync.WaitGroup
	for i, b := range buckets {
		pings.Go(func() { errs[i] = b.ping(ctx) })
	}
	pings.Wait()
	return cmp.Or(errs...)
}

func (r *remote) pingJetStream(ctx context.Context) error {
	if _, err := retry(ctx, r, "INFO", r.js.AccountInfo); err != nil {
		return fmt.Errorf("kv: ping: JetStream is unavailable: %w", err)
	}
	return nil
}

func (b *bucket) ping(ctx context.Context) error {
	if err := b.replicator.Obstacle(); err != nil {
		return fmt.Errorf("kv: ping bucket %q: %w", b.name, err)
	}
	// Unlike a read, Ping accepts the last heartbeats. With a peer down, waiting for the next ones
	// would take up to a second.
	_, err := b.leaderInfoSince(ctx, time.Now().Add(-onserver.LeaderLease))
	switch {
	case errors.Is(err, kv.ErrBucketDeleted): // it is no longer open
		return nil
	case err != nil && err == ctx.Err():
		return fmt.Errorf("kv: ping bucket %q: no reachable leader: %w", b.name, err)
	case err != nil:
		return err
	}
	if err := b.replicator.CheckProgress(ctx); err != nil {
		return fmt.Errorf("kv: ping bucket %q: %w", b.name, err)
	}
	return nil
}

// served returns the buckets whose first cache is complete.
func (r *remote) served() (buckets []*bucket) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, b := range r.buckets {
		if b.replicator.Local() != nil {
			buckets = append(buckets, b)
		}
	}
	return buckets
}

func (r *remote) OpenBuckets(ctx context.Context) (handles []*kv.Bucket, err error) {
	for _, b := range r.served() {
		handles = append(handles, b.cache.Load().Bucket())
	}
	return handles, r.interruption(ctx)
}

func (b *bucket) LastSynced() time.Time { return b.replicator.State().Current }

func (r *remote) Logger() *slog.Logger { return r.Log }
