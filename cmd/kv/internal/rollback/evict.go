package rollback

import (
	"context"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/outer/onserver"
)

// CanEvict reports whether a bucket drops its oldest revisions when it is full.
func CanEvict(cfg kv.Config) bool { return cfg.Evict && cfg.MaxBytes > 0 }

// MayEvict reports whether reverting the changes can exceed the size limit of a bucket that evicts.
// The evicted keys can be any keys of the bucket, also those that already have their earlier state.
func MayEvict(ctx context.Context, b backend.Bucket, changes []kv.Change, stamp *backend.Stamp) (bool, error) {
	cfg := b.Config()
	if !CanEvict(cfg) {
		return false, nil
	}
	status, err := b.Usage(ctx)
	if err != nil {
		return false, err
	}
	size := status.Bytes
	for _, c := range changes {
		w := backend.Rewrite(&c, b.Now())
		w.Headers = stamp.Over(w.Headers)
		added, err := b.SizeOf(w)
		if err != nil {
			return false, err
		}
		if b.Place().Depth == 1 && c.Now.Revision > 0 { // the write trims the revision that it replaces
			added -= b.BareSize(c.Now.Key, len(c.Now.Value))
		}
		size += max(added, 0) // on a server, the writes that free space can come last
	}
	return size > cfg.MaxBytes, nil
}

// A Census has the keys that should have a value after a rollback, each with its deadline.
type Census map[string]time.Time

// TakeCensus lists the keys of b before the changes are reverted.
func TakeCensus(ctx context.Context, b backend.Bucket, changes []kv.Change) (Census, error) {
	census := Census{}
	for e, err := range b.Entries(ctx, ">", kv.MetaOnly()) {
		if err != nil {
			return nil, err
		}
		census[e.Key] = e.Expires
	}
	for _, c := range changes {
		if c.Before.Operation == kv.Put {
			census[c.Now.Key] = onserver.DeadlineBefore(&c)
		} else {
			delete(census, c.Now.Key)
		}
	}
	return census, nil
}

// Evicted returns the keys that have disappeared from b without a marker, and have not expired. It
// consumes the census.
func (c Census) Evicted(ctx context.Context, b backend.Bucket) (keys []string, err error) {
	for e, err := range b.Watch(ctx, backend.Watch{Pattern: ">", MetaOnly: true}) {
		if err != nil {
			return nil, err
		}
		delete(c, e.Key)
	}
	now := b.Now()
	for key, deadline := range c {
		if deadline.IsZero() || deadline.After(now) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys, nil
}
