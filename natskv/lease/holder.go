package lease

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Holder returns the name of the candidate that holds the lease of a key, or "" if it is free. A
// holder that has crashed is reported until another candidate takes the lease, or the key expires.
// Like [TryAcquire], Holder retries transient errors for a limited time.
func Holder(ctx context.Context, b jetstream.KeyValue, key string) (string, error) {
	c := newClient(b, key, defaultTTL, nil)
	var e jetstream.KeyValueEntry
	err := c.retry(ctx, func(ctx context.Context) (err error) {
		e, err = c.get(ctx)
		return err
	})
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	r, err := parse(e)
	if err != nil {
		return "", fmt.Errorf("lease: holder of %q: %w", key, err)
	}
	return r.Holder, nil
}

// Holders yields the result of [Holder], and then each new holder, until ctx is done. Other
// processes use it to find the leader:
//
//	for leader, err := range lease.Holders(ctx, bucket, "leader") {
//
// Renewals are not reported. A key that expires without a marker is reported as free within a
// second. Holders outlasts outages, and stops after the errors that [Acquire] returns. The last
// pair contains the error that stops the sequence.
func Holders(ctx context.Context, b jetstream.KeyValue, key string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		o := observer{client: newClient(b, key, defaultTTL, nil)}
		if err := o.run(ctx, yield); err != nil {
			yield("", fmt.Errorf("lease: holders of %q: %w", key, err))
		}
	}
}

// heldPollInterval is how often an observer reads a key that has a holder but does not change.
const heldPollInterval = time.Second

// An observer merges the entries of a watcher and the results of reads, which can both lag.
type observer struct {
	client *client
	known  bool                    // holder is valid
	holder record                  // zero if the lease is free
	ended  string                  // the ID of the previous lease
	newest jetstream.KeyValueEntry // nil before the first entry
}

// run returns nil if yield stops the sequence.
func (o *observer) run(ctx context.Context, yield func(string, error) bool) error {
	changes := watchKey(ctx, o.client, false)
	defer changes.stop(ctx)
	for {
		e, err := o.next(ctx, changes)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if isPermanent(err) {
			return err
		}
		if err != nil || o.isStale(e) {
			continue
		}
		changed, err := o.apply(e)
		if err != nil {
			return err
		}
		if changed && !yield(o.holder.Holder, nil) {
			return nil
		}
	}
}

// next waits for an entry of the watcher, and reads the key if none arrives. It returns a nil entry
// if the key has no value.
func (o *observer) next(ctx context.Context, changes *keyWatch) (jetstream.KeyValueEntry, error) {
	pause := changes.pollInterval()
	if !o.known || o.holder.ID != "" {
		pause = min(pause, heldPollInterval)
	}
	select {
	case e := <-changes.entries:
		if e != nil && !o.revives(e) {
			return e, nil
		}
		if e == nil && o.known && changes.watching.Load() {
			return o.next(ctx, changes) // a read could overtake entries, and skip a holder
		}
	case <-time.After(pause):
	case <-ctx.Done():
	}
	e, err := o.client.get(ctx)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, nil
	}
	return e, o.client.diagnose(ctx, err)
}

// revives reports whether an entry belongs to the last lease that has ended. It is then probably a
// renewal that a read has overtaken.
func (o *observer) revives(e jetstream.KeyValueEntry) bool {
	r, err := parse(e)
	return err == nil && r.ID == o.ended
}

// isStale reports whether an entry precedes one that was applied. Revisions start again in a
// recreated bucket, so the time decides too.
func (o *observer) isStale(e jetstream.KeyValueEntry) bool {
	return e != nil && o.newest != nil && e.Revision() < o.newest.Revision() && !e.Created().After(o.newest.Created())
}

// apply records the state of the key, and reports whether the holder has changed.
func (o *observer) apply(e jetstream.KeyValueEntry) (changed bool, err error) {
	var holder record
	if e != nil {
		o.newest = e
	}
	if e != nil && e.Operation() == jetstream.KeyValuePut {
		holder, err = parse(e)
		if err != nil {
			return false, err
		}
	}
	changed = !o.known || holder.ID != o.holder.ID
	if changed && o.holder.ID != "" {
		o.ended = o.holder.ID
	}
	o.known = true
	o.holder = holder
	return changed, nil
}
