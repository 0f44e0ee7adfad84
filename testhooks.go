package kv

import (
	"context"
	"errors"
	"slices"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/timeline"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
)

// This file has two hooks for tests. A reader of the API can skip it.
//
// The interceptor lets package faults of natskv inject faults into the calls of a bucket on a
// cluster. An intercepted method calls itself again, with a marked context. The timeline records
// what has happened in a database, so that a failed test can log it.

// The names under which the interceptor sees several methods, such as Get and Newest.
const (
	methodGet         = "Get"
	methodGetRevision = "GetRevision"
	methodCommit      = "Commit"
)

// interceptedKey marks the context of a call that has passed the interceptor.
type interceptedKey struct{}

// intercepts reports whether a call has yet to pass an interceptor.
func (b *innerBucket) intercepts(ctx context.Context) bool {
	return b.interceptor != nil && isOfProgram(ctx)
}

// interceptsWrites is intercepts for a commit. One that is empty or invalid makes no request.
func (b *innerBucket) interceptsWrites(ctx context.Context, ops []Op) bool {
	if len(ops) == 0 || !b.intercepts(ctx) {
		return false
	}
	for i := range ops {
		op := &ops[i]
		mayBeForeign := op.anyKey || op.isMarker() && b.engine.HasForeignKeys()
		if op.fault != nil || checkKey(op.kind.String(), b.name, op.key, mayBeForeign) != nil {
			return false
		}
	}
	return true
}

func isOfProgram(ctx context.Context) bool {
	return checkContext(ctx) == nil && ctx.Value(interceptedKey{}) == nil && !seam.IsReplicator(ctx)
}

// intercept passes a call through the interceptor, which can replace its result.
func intercept[T any](ctx context.Context, b *Bucket, c *seam.Call, do func(context.Context) (T, error)) (result T, err error) {
	err = b.interceptor(ctx, c, func(ctx context.Context) error {
		result, err := do(context.WithValue(ctx, interceptedKey{}, true))
		c.Result = nil
		if err == nil {
			c.Result = result
		}
		return err
	})
	if err != nil {
		return result, err
	}
	result, _ = c.Result.(T) // the interceptor need not make the call
	return result, nil
}

// interceptWrite is intercept for a write that counts its own errors, but not the injected ones.
func interceptWrite[T any](ctx context.Context, b *Bucket, c *seam.Call, do func(context.Context) (T, error)) (T, error) {
	var own error
	result, err := intercept(ctx, b, c, func(ctx context.Context) (result T, err error) {
		result, own = do(ctx)
		return result, own
	})
	if err != nil && !errors.Is(err, own) {
		b.inner().countFailure(err)
	}
	return result, err
}

// interceptRead intercepts a read of one key.
func interceptRead[T any](ctx context.Context, b *Bucket, method, key string, read func(*Bucket, context.Context, string) (T, error)) (T, error) {
	c := &seam.Call{Method: method, Reads: []string{key}}
	return intercept(ctx, b, c, func(ctx context.Context) (T, error) { return read(b, ctx, key) })
}

// interceptReadAt intercepts a read of one key at a revision.
func (b *innerBucket) interceptReadAt(
	ctx context.Context, key string, revision uint64, read func(*Bucket, context.Context, string, uint64) (Entry, error),
) (Entry, error) {
	c := &seam.Call{Method: methodGetRevision, Reads: []string{key}, Revision: revision}
	return intercept(ctx, b.outer(), c, func(ctx context.Context) (Entry, error) { return read(b.outer(), ctx, key, revision) })
}

func (b *innerBucket) interceptStatus(ctx context.Context) (Status, error) {
	return intercept(ctx, b.outer(), &seam.Call{Method: "Status"}, b.outer().Status)
}

func (b *innerBucket) interceptWatch(ctx context.Context, patterns []string, opts []WatchOption) (*Watcher, error) {
	c := &seam.Call{Method: "Watch", Reads: patterns}
	return intercept(ctx, b.outer(), c, func(ctx context.Context) (*Watcher, error) { return b.outer().WatchFiltered(ctx, patterns, opts...) })
}

// interceptListing is listing.open. It takes and returns a value, so that other listings stay on
// the stack.
func interceptListing(ctx context.Context, l listing, pattern string, at uint64) (listing, error) {
	closeView := func() {
		if l.view != nil {
			l.view.Close()
			l.view = nil
		}
	}
	c := &seam.Call{Method: "Keys", Reads: []string{pattern}}
	_, err := intercept(ctx, l.b.outer(), c, func(ctx context.Context) (any, error) {
		closeView() // of an earlier call of this function
		if err := l.open(ctx, at); err != nil || at != present {
			return nil, err
		}
		var keys []string
		all := l.keys
		l.view.Keys(ctx, &all, func(key string, _ error) bool {
			keys = append(keys, key)
			return len(keys) != l.limit
		})
		return keys, nil
	})
	if err != nil {
		closeView()
		return l, err
	}
	if l.view == nil { // the interceptor has not made the call
		err = l.open(ctx, at)
	}
	return l, err
}

func (b *innerBucket) interceptOp(ctx context.Context, op Op) (uint64, error) {
	method := [...]string{opPut: "Put", opCreate: "Create", opUpdate: "Update", opDelete: "Delete", opPurge: "Purge", opRevert: "Put"}
	c := &seam.Call{Method: method[max(op.kind, opPut)], Writes: []seam.Write{op.described()}}
	if op.kind == opUpdate {
		c.Revision = op.revision
	}
	return interceptWrite(ctx, b.outer(), c, func(ctx context.Context) (uint64, error) { return b.write(ctx, op) })
}

func (b *innerBucket) interceptApply(ctx context.Context, ops []Op) ([]uint64, error) {
	c := &seam.Call{Method: methodCommit}
	for _, op := range ops {
		c.Writes = append(c.Writes, op.described())
	}
	var revisions []uint64
	_, err := interceptWrite(ctx, b.outer(), c, func(ctx context.Context) (last uint64, err error) {
		revisions, err = b.outer().Apply(ctx, ops...)
		if len(revisions) == 0 {
			return 0, err
		}
		return revisions[len(revisions)-1], nil
	})
	if err != nil {
		return nil, err
	}
	return revisions, nil
}

func (op Op) described() seam.Write {
	switch op.kind {
	case opDelete:
		return seam.Write{Op: store.Delete, Key: op.key}
	case opPurge:
		return seam.Write{Op: store.Purge, Key: op.key}
	}
	return seam.Write{Op: store.Put, Key: op.key, Value: slices.Clone(op.value)} // that of PutString is read-only
}

// interceptAttempt intercepts the end of an attempt of a transaction. p is nil if the attempt
// commits nothing.
func (b *innerBucket) interceptAttempt(
	ctx context.Context, tx *engine.Attempt, p *engine.Proposal, end func(context.Context) (uint64, error),
) (uint64, error) {
	c := &seam.Call{Method: methodCommit, Reads: tx.ReadKeys()}
	if p != nil {
		for _, w := range p.Writes {
			record := store.Record{Operation: w.Op | w.Flags, Value: w.Value}
			_, value := record.Split()
			c.Writes = append(c.Writes, seam.Write{Op: w.Op, Key: w.Key, Value: value})
		}
	}
	var own error
	last, err := intercept(ctx, b.outer(), c, func(ctx context.Context) (last uint64, err error) {
		last, own = end(ctx)
		return last, own
	})
	switch own.(type) {
	case *engine.TxConflict, *engine.Rejection: // callers do not unwrap these
		if errors.Is(err, own) {
			return 0, own
		}
	}
	return last, err
}

func (b *innerBucket) interceptErase(ctx context.Context, pattern string, last uint64) (int, error) {
	c := &seam.Call{Method: "Purge", Writes: []seam.Write{{Op: store.Purge, Key: pattern}}}
	return intercept(ctx, b.outer(), c, func(ctx context.Context) (int, error) { return b.eraseRemote(ctx, pattern, last) })
}

func (b *innerBucket) interceptPurgeDeletes(ctx context.Context, before int64) error {
	c := &seam.Call{Method: "PurgeDeletes", Writes: []seam.Write{{Op: store.Purge}}}
	_, err := intercept(ctx, b.outer(), c, func(ctx context.Context) (any, error) { return nil, b.purgeDeletesRemote(ctx, before) })
	return err
}

// timelineSlot keeps the embedded fields of DB and Bucket unexported.
type timelineSlot = timeline.Slot

// Record implements [timeline.Source].
func (a allocator) Record(h timeline.Holder) {
	if b, ok := h.(*Bucket); ok {
		b.inner().record()
		return
	}
	for _, b := range a.db.local().Unsorted() {
		handleOf(b).inner().record()
	}
}

// record makes the engine report its changes, if a test has asked for them.
func (b *innerBucket) record() {
	if timeline.Covers(b.outer(), b.name) {
		b.engine.Record(b.outer(), b.name)
	}
}

// recordRejection adds the error of an operation to the timelines of tests.
func (b *innerBucket) recordRejection(op *Op, err error) {
	if !timeline.Covers(b.outer(), b.name) {
		return
	}
	conflict, ok := errors.AsType[*RevisionError](err)
	if !ok || op.kind == opRevert {
		timeline.Note(b.outer(), b.name, "rejected "+op.kind.String(), op.key, op.value, err)
		return
	}
	event := timeline.Event{
		Kind: timeline.Conflict, Op: store.Put, Bucket: b.name, Key: op.key, Revision: conflict.Newest, Wanted: conflict.Wanted,
	}
	switch op.kind {
	case opDelete:
		event.Op = store.Delete
	case opPurge:
		event.Op = store.Purge
	}
	timeline.Add(b.outer(), event, op.value)
}

// recordRetry adds a further attempt of a transaction to the timelines of tests.
func (b *innerBucket) recordRetry() {
	timeline.Note(b.outer(), b.name, "a transaction is retried", "", nil, nil)
}
