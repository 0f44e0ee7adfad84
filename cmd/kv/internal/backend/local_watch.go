package backend

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv"
)

// Watch implements [Bucket]. With Follow, a watch of a replica continues when a new copy replaces
// the replica, and then delivers the differences between the two.
func (b Local) Watch(ctx context.Context, w Watch) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		var err error
		if w.Follow && b.db != nil && b.IsReplica() {
			watcher := &replicaWatcher{Watch: w, yield: yield, known: map[string]version{}}
			err = watcher.run(ctx, b)
		} else {
			err = watchEvents(ctx, b.Bucket, w, func(e kv.Event) bool {
				if e.CaughtUp {
					return w.Follow
				}
				return yield(e.Entry, nil)
			})
		}
		if err != nil {
			yield(kv.Entry{}, err)
		}
	}
}

// watchEvents calls handle for each event of a watch, until handle returns false.
func watchEvents(ctx context.Context, b *kv.Bucket, w Watch, handle func(kv.Event) bool) error {
	var opts []kv.WatchOption
	if w.From > 0 {
		opts = append(opts, kv.ResumeFromRevision(w.From))
	} else if w.UpdatesOnly {
		opts = append(opts, kv.UpdatesOnly())
	}
	if w.MetaOnly {
		opts = append(opts, kv.MetaOnly())
	}
	if w.Prefix != "" && kv.CheckKey(w.Prefix+"x") == nil {
		opts = append(opts, kv.Prefix(w.Prefix))
	}
	watcher, err := b.Watch(ctx, w.Pattern, opts...)
	if err != nil {
		return err
	}
	defer watcher.Stop()
	for e, err := range watcher.Events(ctx) {
		if err != nil || !handle(e) {
			return err
		}
	}
	return nil
}

// A version identifies a value across copies. The revision alone does not, because the origin may
// have been recreated.
type version struct {
	revision uint64
	created  int64
}

func versionOf(e kv.Entry) version { return version{e.Revision, e.Created.UnixNano()} }

// A replicaWatcher follows a replica and its successors.
type replicaWatcher struct {
	Watch
	yield func(kv.Entry, error) bool

	known map[string]version // the keys with a value, as of the last delivered entry
	// missing holds the known keys that the new copy has not yet delivered. It is nil except
	// during a resync.
	missing map[string]version
}

func (w *replicaWatcher) run(ctx context.Context, b Local) error {
	bucket := b.Bucket
	if err := w.loadSkipped(ctx, bucket); err != nil {
		return err
	}
	for {
		err := watchEvents(ctx, bucket, w.Watch, func(e kv.Event) bool { return w.handle(b.Name(), e) })
		if !errors.Is(err, kv.ErrBucketDeleted) {
			return err
		}
		successor, openErr := b.db.Bucket(ctx, b.Name())
		if openErr != nil || successor == bucket || !successor.IsReplica() {
			return err
		}
		bucket = successor
		w.From = 0
		w.UpdatesOnly = false
		w.missing = maps.Clone(w.known)
		w.notify(Resynced)
	}
}

// loadSkipped records the keys that predate the start of the watch, so that a resync does not
// report them as changes.
func (w *replicaWatcher) loadSkipped(ctx context.Context, b *kv.Bucket) error {
	if w.UpdatesOnly && w.From == 0 {
		st, err := b.Status(ctx)
		if err != nil {
			return err
		}
		w.From = st.Newest + 1
	}
	if w.From <= 1 {
		return nil
	}
	for e, err := range b.Entries(ctx, w.Pattern, kv.MetaOnly(), kv.AnyKey()) {
		if err != nil {
			return err
		}
		if e.Revision < w.From {
			w.known[e.Key] = versionOf(e)
		}
	}
	return nil
}

// handle delivers an event, unless it is part of a resync and changes nothing.
func (w *replicaWatcher) handle(bucket string, e kv.Event) bool {
	if e.CaughtUp {
		return w.finishResync(bucket)
	}
	old, hadValue := w.known[e.Key]
	unchanged := !hadValue
	if e.Operation == kv.Put {
		unchanged = old == versionOf(e.Entry)
		w.known[e.Key] = versionOf(e.Entry)
	} else {
		delete(w.known, e.Key)
	}
	delete(w.missing, e.Key)
	if w.missing != nil && unchanged {
		return true
	}
	return w.yield(e.Entry, nil)
}

// finishResync delivers a purge marker, without a revision, for each key that the new copy lacks.
func (w *replicaWatcher) finishResync(bucket string) bool {
	missing := slices.Sorted(maps.Keys(w.missing))
	w.missing = nil
	for _, key := range missing {
		delete(w.known, key)
		if !w.yield(kv.Entry{Bucket: bucket, Key: key, Operation: kv.Purge, Created: time.Now().UTC()}, nil) {
			return false
		}
	}
	return true
}
