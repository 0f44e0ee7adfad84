package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/nats-io/nats.go/jetstream"
)

// Holder returns the name of the candidate that has the lease of a key, or "" if it is free. A holder that
// has crashed is returned until another candidate takes the lease.
func Holder(ctx context.Context, b jetstream.KeyValue, key string) (string, error) {
	e, err := origin(b).Get(ctx, key)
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

// Holders yields the result of [Holder], and then that of each change, until ctx ends. So other processes know
// the leader:
//
//	for leader, err := range lease.Holders(ctx, bucket, "leader") {
//
// Renewals are no changes. The last pair has the error that ends the sequence.
func Holders(ctx context.Context, b jetstream.KeyValue, key string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := holders(ctx, origin(b), key, yield); err != nil {
			yield("", fmt.Errorf("lease: holders of %q: %w", key, err))
		}
	}
}

// holders returns nil if yield ends the sequence.
func holders(ctx context.Context, b jetstream.KeyValue, key string, yield func(string, error) bool) error {
	w, err := b.Watch(ctx, key)
	if err != nil {
		return err
	}
	defer func() { _ = w.Stop() }() // its error does not concern the entries
	var last *record
	for e := range w.Updates() {
		var newest record // none after a marker, and if there is no key
		if e != nil && e.Operation() == jetstream.KeyValuePut {
			if newest, err = parse(e); err != nil {
				return err
			}
		}
		if last != nil && (e == nil || newest.ID == last.ID) { // the end of the initial entries, or a renewal
			continue
		}
		if last = &newest; !yield(newest.Holder, nil) {
			return nil
		}
	}
	return cmp.Or(ctx.Err(), errors.New("the watch has ended"))
}
