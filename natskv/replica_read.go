package natskv

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/follow/replica"
	"github.com/revkv/kv/natskv/internal/label"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A replicaRead is a read that either the replica or the server can answer.
type replicaRead[T any] struct {
	keys   []string // the keys or patterns that it involves
	local  func(*replica.Local) (T, error)
	remote func(jetstream.KeyValue) (T, error)
}

// run reads the replica if that holds the keys, is within its staleness bound, and is not corrupt.
// Otherwise it reads the server.
func (read replicaRead[T]) run(ctx context.Context, r *Replica) (result T, err error) {
	if r.replicator == nil {
		return read.fromServer(ctx, r)
	}
	local := r.replicator.Local()
	why := ErrNotCopied // the replica cannot answer
	failFast := local == nil && r.options.startOffline
	if local.Has(read.keys) {
		why = ErrStale
		failFast = true
		if !r.replicator.IsStale() {
			result, err = read.local(local)
			if !errors.Is(err, kv.ErrCorrupt) {
				return result, exportError(err)
			}
			r.replicator.Repair()
			why = err
		}
	}
	err = nil
	if failFast {
		err = r.origin.Unreachable() // the client would buffer the request until the deadline
	}
	if err == nil {
		result, err = read.fromServer(ctx, r)
	}
	if err != nil && !isAnswer(err) {
		err = fmt.Errorf("natskv: %q of bucket %q: %w: %w", read.keys, r.Bucket(), why, err)
	}
	return result, err
}

func (read replicaRead[T]) fromServer(ctx context.Context, r *Replica) (result T, err error) {
	b, err := r.origin.Client(ctx)
	if err != nil {
		return result, err
	}
	return read.remote(b)
}

// isAnswer reports whether an error of the client is a result, such as a missing key, and not a
// failure to reach the bucket.
func isAnswer(err error) bool {
	_, ok := errors.AsType[jetstream.JetStreamError](err)
	return ok && !errors.Is(err, jetstream.ErrJetStreamNotEnabled)
}

// readsCopy reports whether the next read of some of the keys may go to the replica. The result of
// a read from the server must then wait for the replica, or that read could return older data.
func (r *Replica) readsCopy(keys ...string) bool {
	if r.replicator == nil || !r.replicator.Covers(keys...) {
		return false
	}
	return !r.replicator.IsStale() || r.replicator.State().Connected
}

// observed waits until the replica reflects an entry that the server has returned. The entry is
// valid whether or not the replica catches up.
func (r *Replica) observed(ctx context.Context, e jetstream.KeyValueEntry) {
	if e == nil || !r.readsCopy(e.Key()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, replica.AwaitTimeout)
	defer cancel()
	_ = r.replicator.Await(ctx, e.Key(), e.Revision())
}

// listed waits until the replica holds the keys that the server has listed.
func (r *Replica) listed(ctx context.Context, keys []string) {
	lacks := func(key string) bool {
		if !r.readsCopy(key) {
			return false
		}
		local := r.replicator.Local()
		if local == nil {
			return true
		}
		_, err := local.Get(ctx, key)
		return err != nil
	}
	if slices.ContainsFunc(keys, lacks) {
		ctx, cancel := context.WithTimeout(ctx, replica.AwaitTimeout)
		defer cancel()
		_ = r.replicator.Refresh(ctx)
	}
}

// Get returns the newest revision of a key.
func (r *Replica) Get(ctx context.Context, key string) (jetstream.KeyValueEntry, error) {
	// The common case avoids the closures of replicaRead: see BenchmarkReplicaGet.
	if f := r.replicator; f != nil {
		if local := f.Local(); local.IsFull() && !f.IsStale() {
			if e, err := local.Get(ctx, key); err == nil || !errors.Is(err, kv.ErrCorrupt) {
				return local.Entry(e), err
			}
		}
	}
	return r.readEntry(ctx, key, func(b jetstream.KeyValue) (jetstream.KeyValueEntry, error) {
		return b.Get(ctx, key)
	})
}

// GetRevision returns a revision of a key.
func (r *Replica) GetRevision(ctx context.Context, key string, revision uint64) (jetstream.KeyValueEntry, error) {
	return r.readEntry(ctx, key, func(b jetstream.KeyValue) (jetstream.KeyValueEntry, error) {
		return b.GetRevision(ctx, key, revision)
	})
}

func (r *Replica) readEntry(
	ctx context.Context, key string, get func(jetstream.KeyValue) (jetstream.KeyValueEntry, error),
) (jetstream.KeyValueEntry, error) {
	return replicaRead[jetstream.KeyValueEntry]{
		keys: []string{key},
		local: func(c *replica.Local) (jetstream.KeyValueEntry, error) {
			e, err := get(c.Bucket)
			return c.Entry(e), err
		},
		remote: func(b jetstream.KeyValue) (jetstream.KeyValueEntry, error) {
			e, err := get(b)
			r.observed(ctx, e)
			return e, err
		},
	}.run(ctx, r)
}

// History returns the retained revisions of a key, oldest first.
func (r *Replica) History(ctx context.Context, key string, opts ...jetstream.WatchOpt) ([]jetstream.KeyValueEntry, error) {
	return replicaRead[[]jetstream.KeyValueEntry]{
		keys: []string{key},
		local: func(c *replica.Local) ([]jetstream.KeyValueEntry, error) {
			entries, err := c.History(ctx, key, opts...)
			for i, e := range entries {
				entries[i] = c.Entry(e)
			}
			return entries, err
		},
		remote: func(b jetstream.KeyValue) ([]jetstream.KeyValueEntry, error) {
			entries, err := b.History(ctx, key, opts...)
			if len(entries) > 0 {
				r.observed(ctx, entries[len(entries)-1])
			}
			return entries, err
		},
	}.run(ctx, r)
}

// Watch watches the keys that match a pattern: see [Replica.WatchFiltered].
func (r *Replica) Watch(ctx context.Context, keys string, opts ...jetstream.WatchOpt) (jetstream.KeyWatcher, error) {
	return r.WatchFiltered(ctx, []string{keys}, opts...)
}

// WatchAll watches all keys: see [Replica.WatchFiltered].
func (r *Replica) WatchAll(ctx context.Context, opts ...jetstream.WatchOpt) (jetstream.KeyWatcher, error) {
	return r.Watch(ctx, allKeys, opts...)
}

// WatchFiltered watches the keys that match one of the patterns. Get reflects every entry that the
// watcher has delivered. The watcher's channel is closed if the bucket is recreated or restored, or
// if the connection is closed.
//
// Before the first download is complete, WatchFiltered waits up to a second for it, and then
// watches the server.
func (r *Replica) WatchFiltered(ctx context.Context, keys []string, opts ...jetstream.WatchOpt) (jetstream.KeyWatcher, error) {
	if r.replicator != nil {
		r.replicator.AwaitFirstLocal(ctx)
	}
	return replicaRead[jetstream.KeyWatcher]{
		keys: streamcfg.OrAll(keys),
		local: func(c *replica.Local) (jetstream.KeyWatcher, error) {
			return r.replicator.Watch(ctx, c, keys, opts)
		},
		remote: func(b jetstream.KeyValue) (jetstream.KeyWatcher, error) {
			w, err := b.WatchFiltered(ctx, slices.Clone(keys), opts...) // the client modifies keys
			if err != nil || r.replicator == nil {
				return w, err
			}
			return r.replicator.GateWatcher(ctx, w), nil
		},
	}.run(ctx, r)
}

// Keys returns the keys that have a value, in ascending order.
func (r *Replica) Keys(ctx context.Context, opts ...jetstream.WatchOpt) ([]string, error) {
	return replicaRead[[]string]{
		keys:  []string{allKeys},
		local: func(c *replica.Local) ([]string, error) { return c.Keys(ctx, opts...) },
		remote: func(b jetstream.KeyValue) ([]string, error) {
			keys, err := replica.ListKeys(ctx, b, []string{allKeys}, opts)
			switch {
			case err == replica.ErrNeedsClient:
				keys, err = b.Keys(ctx, opts...)
			case err == nil && len(keys) == 0:
				err = jetstream.ErrNoKeysFound
			}
			r.listed(ctx, keys)
			return keys, err
		},
	}.run(ctx, r)
}

// ListKeys lists the keys that have a value.
func (r *Replica) ListKeys(ctx context.Context, opts ...jetstream.WatchOpt) (jetstream.KeyLister, error) {
	return r.listKeys(ctx, nil, opts, func(b jetstream.KeyValue) (jetstream.KeyLister, error) {
		return b.ListKeys(ctx, opts...)
	})
}

// ListKeysFiltered lists the keys that have a value and match one of the patterns.
func (r *Replica) ListKeysFiltered(ctx context.Context, filters ...string) (jetstream.KeyLister, error) {
	return r.listKeys(ctx, filters, nil, func(b jetstream.KeyValue) (jetstream.KeyLister, error) {
		return b.ListKeysFiltered(ctx, slices.Clone(filters)...) // the client modifies filters
	})
}

func (r *Replica) listKeys(
	ctx context.Context, filters []string, opts []jetstream.WatchOpt, list func(jetstream.KeyValue) (jetstream.KeyLister, error),
) (jetstream.KeyLister, error) {
	return replicaRead[jetstream.KeyLister]{
		keys:  streamcfg.OrAll(filters),
		local: func(c *replica.Local) (jetstream.KeyLister, error) { return list(c.Bucket) },
		remote: func(b jetstream.KeyValue) (jetstream.KeyLister, error) {
			keys, err := replica.ListKeys(ctx, b, streamcfg.OrAll(filters), opts)
			if err == nil {
				r.listed(ctx, keys)
				return listerOf(keys), nil
			}
			if err != replica.ErrNeedsClient {
				return nil, err
			}
			lister, err := list(b)
			if err != nil || r.replicator == nil {
				return lister, err
			}
			gated := &gatedLister{keys: make(chan string, gatedListerSize), inner: lister}
			ctx, cancel := context.WithCancel(ctx)
			gated.cancel = cancel
			go gated.forward(ctx, r)
			return gated, nil
		},
	}.run(ctx, r)
}

// A completeLister has all its keys from the beginning.
type completeLister struct {
	label.Of[jetstream.KeyLister]
	jetstream.KeyLister // nil; it supplies the methods that a later nats.go adds

	keys chan string
}

func listerOf(keys []string) *completeLister {
	l := &completeLister{keys: make(chan string, len(keys))}
	for _, key := range keys {
		l.keys <- key
	}
	close(l.keys)
	return l
}

func (l *completeLister) Keys() <-chan string { return l.keys }

func (l *completeLister) Stop() error { return nil }

// gatedListerSize is the capacity of a lister's channel, as in the client.
const gatedListerSize = 256

// A gatedLister forwards each key of a lister on the server when the replica holds it.
type gatedLister struct {
	label.Of[jetstream.KeyLister]
	jetstream.KeyLister // nil; it supplies the methods that a later nats.go adds

	inner  jetstream.KeyLister
	keys   chan string
	cancel context.CancelFunc
}

func (l *gatedLister) Keys() <-chan string { return l.keys }

func (l *gatedLister) Stop() error {
	defer l.cancel()
	return l.inner.Stop()
}

func (l *gatedLister) forward(ctx context.Context, r *Replica) {
	defer close(l.keys)
	defer l.cancel()
	for key := range l.inner.Keys() {
		r.listed(ctx, []string{key})
		select {
		case l.keys <- key:
		case <-ctx.Done(): // keep draining, so that the client's goroutine can end
		}
	}
}

// Status returns the status of the replica, or of the bucket on the server for a partial replica.
func (r *Replica) Status(ctx context.Context) (jetstream.KeyValueStatus, error) {
	return replicaRead[jetstream.KeyValueStatus]{
		keys: []string{allKeys},
		local: func(c *replica.Local) (jetstream.KeyValueStatus, error) {
			status, err := c.Status(ctx)
			return c.StatusOf(status), err
		},
		remote: func(b jetstream.KeyValue) (jetstream.KeyValueStatus, error) { return b.Status(ctx) },
	}.run(ctx, r)
}
