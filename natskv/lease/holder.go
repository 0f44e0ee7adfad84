package lease

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/natsgo"
)

// Holder returns the name of the candidate that holds the lease of a key, or "" if it is free. A
// holder that has crashed is reported until another candidate takes the lease.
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

// Holders yields the result of [Holder], and then each new holder, until ctx is done. Other
// processes use it to find the leader:
//
//	for leader, err := range lease.Holders(ctx, bucket, "leader") {
//
// Renewals are not reported. The last pair contains the error that stops the sequence.
func Holders(ctx context.Context, b jetstream.KeyValue, key string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := holders(ctx, origin(b), key, yield); err != nil {
			yield("", fmt.Errorf("lease: holders of %q: %w", key, err))
		}
	}
}

// holders returns nil if yield stops the sequence.
func holders(ctx context.Context, b jetstream.KeyValue, key string, yield func(string, error) bool) error {
	w, err := b.Watch(ctx, key)
	if err != nil {
		return err
	}
	defer natsgo.StopWatcher(ctx, w)
	var last *record
	for {
		e, err := nextEntry(ctx, w)
		if err != nil {
			return err
		}
		var newest record // zero after a marker, and if the key does not exist
		if e != nil && e.Operation() == jetstream.KeyValuePut {
			newest, err = parse(e)
			if err != nil {
				return err
			}
		}
		if last != nil && (e == nil || newest.ID == last.ID) { // the end of the initial entries, or a renewal
			continue
		}
		last = &newest
		if !yield(newest.Holder, nil) {
			return nil
		}
	}
}

// nextEntry receives from a watcher. A done context takes effect even if the channel stays open.
func nextEntry(ctx context.Context, w jetstream.KeyWatcher) (jetstream.KeyValueEntry, error) {
	select {
	case e, ok := <-w.Updates():
		if ok {
			return e, nil
		}
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return nil, errors.New("the watcher has stopped")
}
