package lease

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A candidate waits for a lease. What it does follows from reading the key. A watcher only tells when
// that is worth while, so a missed change costs time but does no harm.
type candidate struct {
	Lease
	watcher jetstream.KeyWatcher // nil if it could not be created
	changes <-chan jetstream.KeyValueEntry
	seen    uint64    // the revision that another holder has written
	expires time.Time // when that holder has lost the lease if it does not write again
	clock   time.Time // what the clock of the server showed before the first try; zero if the candidate can wait
}

// run takes the lease. Without wait it tries once.
func (c *candidate) run(ctx context.Context, wait bool) error {
	for {
		err := c.try(ctx)
		if err == nil || !wait || permanent(err) {
			return err
		}
		switch waitErr := c.wait(ctx); {
		case waitErr != nil && err == ErrHeld:
			return waitErr
		case waitErr != nil:
			return fmt.Errorf("%w, after %w", waitErr, err)
		}
	}
}

// permanent reports whether an error will not go away.
func permanent(err error) bool {
	return errors.Is(err, jetstream.ErrInvalidKey) || errors.Is(err, nats.ErrConnectionClosed) || errors.Is(err, errNoLease)
}

// try takes the lease if it is free or has expired. Otherwise, and if another candidate is faster, it returns ErrHeld.
func (c *candidate) try(ctx context.Context) error {
	if c.watcher == nil {
		if w, err := c.b.Watch(ctx, c.key, jetstream.UpdatesOnly(), jetstream.MetaOnly()); err == nil {
			c.watcher, c.changes = w, w.Updates()
		}
	}
	e, err := c.b.Get(ctx, c.key)
	begun := time.Now()
	var revision uint64
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		revision, err = c.b.Create(ctx, c.key, c.value)
	case err != nil:
		return err
	default:
		if err := c.checkFree(e, begun); err != nil {
			return err
		}
		revision, err = c.b.Update(ctx, c.key, c.value, e.Revision())
	}
	switch {
	case err == nil && time.Since(begun) >= c.ttl:
		return errSlow // another candidate may already have the lease
	case err == nil:
		c.start(revision, begun)
	case errors.Is(err, jetstream.ErrKeyExists), ctx.Err() != nil:
		return ErrHeld
	}
	return err
}

// checkFree returns an error unless the candidate may overwrite an entry.
func (c *candidate) checkFree(e jetstream.KeyValueEntry, now time.Time) error {
	switch {
	case string(e.Value()) == string(c.value): // the answer to a write was lost: write again, to know since when
	case e.Revision() != c.seen:
		holder, err := parse(e)
		if err != nil {
			return err
		}
		limit := holder.TTL + holder.TTL/10
		c.seen, c.expires = e.Revision(), now.Add(limit)
		if c.clock.Sub(e.Created()) < limit {
			return ErrHeld
		}
	case now.Before(c.expires):
		return ErrHeld
	}
	return nil
}

// wait returns when the key may have become free.
func (c *candidate) wait(ctx context.Context) error {
	pause := c.ttl / 20 // after an error, or while the state of the key is unknown
	if left := time.Until(c.expires); left > 0 {
		pause = left
	}
	if c.watcher == nil {
		pause = min(pause, c.ttl/5)
	}
	select {
	case <-time.After(pause):
	case _, ok := <-c.changes:
		if !ok {
			c.stopWatching()
		}
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

func (c *candidate) stopWatching() {
	if c.watcher != nil {
		_ = c.watcher.Stop()
	}
	c.watcher, c.changes = nil, nil
}
