package kv

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/revkv/kv/internal/mvcc"
)

// This file has the calls of a bucket on a cluster that differ from those of a local one.

const (
	// remoteLoadKeys is loadKeys on a cluster: the most messages that a server accepts in a batch.
	remoteLoadKeys = 1000

	// positionTimeout is how long RevisionOf, which has no context, waits for the cluster.
	positionTimeout = time.Second
)

// isRemote reports whether the bucket is on a cluster.
func (b *Bucket) isRemote() bool { return b.engine.Origin() != nil }

// catchUp waits until a bucket on a cluster has the writes of other processes that preceded the
// call. It precedes reads that decide what is written, but that no commit validates.
func (b *Bucket) catchUp(ctx context.Context) error {
	if !b.isRemote() {
		return nil
	}
	if err := checkContext(ctx); err != nil {
		return err
	}
	if err := b.engine.Err(); err != nil {
		return err
	}
	if err := b.engine.Origin().CatchUp(ctx); err != nil {
		return err
	}
	return b.engine.Err()
}

// currentView opens a view of a state that the bucket has had during the call.
func (b *Bucket) currentView(ctx context.Context) (*mvcc.View, error) {
	for {
		if err := b.catchUp(ctx); err != nil {
			return nil, err
		}
		view, err := b.engine.View(ctx)
		if err != nil || !b.isRemote() || b.engine.Origin().IsExact(view.Revision()) {
			return view, err
		}
		view.Close()
	}
}

// reach tries to catch up if a position of another process names a revision that has not arrived.
func (b *Bucket) reach(position string) {
	if revision, ok := b.engine.RevisionOf(position); ok || revision <= b.engine.Published() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), positionTimeout)
	defer cancel()
	_ = b.catchUp(ctx) // the position then counts as lost
}

// commitRemote is commit on a cluster.
func (b *Bucket) commitRemote(ctx context.Context, ops []Op) (first uint64, at int, err error) {
	writes := make([]mvcc.Write, len(ops))
	at, err = b.prepareRemote(ctx, ops, writes)
	if at, err = b.commitError(ops, at, err); err != nil { // it also finds an invalid key
		return 0, at, err
	}
	if len(ops) == 0 {
		return 0, -1, b.engine.Err()
	}
	first, err = b.engine.CommitAtOrigin(ctx, writes)
	if conflict, ok := errors.AsType[*mvcc.TxConflict](err); ok {
		return 0, -1, &BucketError{Op: "write to bucket", Bucket: b.name, Reason: conflictReason(conflict), Err: ErrConflict}
	}
	if err != nil {
		at, err = b.commitError(ops, -1, err)
		return 0, at, err
	}
	return first, -1, nil
}

// prepareRemote is prepare on a cluster, where the old value of a revert may not have arrived.
func (b *Bucket) prepareRemote(ctx context.Context, ops []Op, writes []mvcc.Write) (at int, err error) {
	isAhead := func(op Op) bool { return op.kind == opRevert && op.revision > b.engine.Published() }
	if slices.ContainsFunc(ops, isAhead) {
		if err := b.catchUp(ctx); err != nil {
			return -1, err
		}
	}
	return b.prepare(ctx, ops, writes)
}

// eraseRemote is Erase on a cluster.
func (b *Bucket) eraseRemote(ctx context.Context, pattern string, last uint64) (n int, err error) {
	if err := b.catchUp(ctx); err != nil {
		return 0, err
	}
	last = min(last, b.engine.Published()) // or a repeated request would remove later writes
	return b.engine.Origin().Erase(ctx, map[string]uint64{pattern: last})
}

// purgeDeletesRemote is PurgeDeletes on a cluster. It names revisions, so it loses no write.
func (b *Bucket) purgeDeletesRemote(ctx context.Context, before int64) error {
	if err := b.catchUp(ctx); err != nil {
		return err
	}
	last, err := b.purgeable(ctx, before)
	if err != nil {
		return err
	}
	_, err = b.engine.Origin().Erase(ctx, last)
	return err
}

// purgeable returns the last revision that PurgeDeletes removes of each deleted key.
func (b *Bucket) purgeable(ctx context.Context, before int64) (map[string]uint64, error) {
	w, err := b.Watch(ctx, ">", MetaOnly())
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	last := map[string]uint64{}
	for {
		e, err := w.Next(ctx)
		switch {
		case err != nil || e.CaughtUp:
			return last, err
		case e.Operation == Put || e.Gone:
		case e.Created.UnixNano() < before:
			last[e.Key] = e.Revision
		case len(b.engine.History(e.Key)) > 1:
			last[e.Key] = e.Revision - 1
		}
	}
}

// viewErr returns why the reads of a view may be incomplete, or nil. The view can be nil.
func (b *Bucket) viewErr(view *mvcc.View) error {
	if view != nil && view.IsReplaced() {
		return b.positionLost("read", view.Revision())
	}
	return b.engine.Err()
}
