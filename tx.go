package kv

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/store"
)

// ErrConflict means that Transact has given up, since what its function had read was changed each time. Either the function
// writes to the bucket without its Tx, or its last call took much longer than the others. Struct: BucketError.
var ErrConflict = errors.New("what the transaction has read has changed each time")

// Transact calls f, which reads and writes any keys of the bucket by way of tx. When f returns nil, all its writes become
// visible at once, with consecutive revisions, and Transact returns the last one. If f returns an error, nothing is
// written, and Transact returns that error.
//
// Transactions are serializable: the result is that of f running alone. If another write has changed something that f has
// read, Transact calls f again, up to twice, and for the last call all other writers wait. So each call of f must set its
// results again, and do nothing else that may happen only once. If f writes nothing, it is called once, and Transact returns
// the revision of the state that it has seen.
//
// f must not write to the bucket without tx. Such a write is not part of the transaction, and in the last call it waits for f
// itself. But writers wait for a second at most, or twice the time of the earlier calls. If they then change what f has read,
// the error matches [ErrConflict].
func (b *Bucket) Transact(ctx context.Context, f func(tx *Tx) error) (revision uint64, err error) {
	began := time.Now()
	for range 2 {
		if revision, err = b.transact(ctx, 0, f); !errors.Is(err, mvcc.ErrChanged) {
			return revision, err
		}
	}
	if revision, err = b.transact(ctx, time.Second+2*time.Since(began), f); errors.Is(err, mvcc.ErrChanged) {
		err = &BucketError{Op: "transact in bucket", Bucket: b.name, Reason: "all writes of the function must go through its Tx", Err: ErrConflict}
	}
	return revision, err
}

// transact calls f once. With patience, other writers wait for it.
func (b *Bucket) transact(ctx context.Context, patience time.Duration, f func(tx *Tx) error) (revision uint64, err error) {
	if err := b.ready(ctx); err != nil {
		return 0, err
	}
	tx := &Tx{b: b, ctx: ctx}
	if tx.engine, err = b.engine.Begin(patience); err != nil {
		return 0, err
	}
	defer func() {
		tx.engine.Close()
		tx.ctx = ended{ctx}
	}()
	if err := cmp.Or(f(tx), ctx.Err()); err != nil {
		return 0, err
	}
	revision, err = tx.engine.Commit()
	if r, ok := errors.AsType[*mvcc.Rejection](err); ok {
		err = b.rejected(&Op{kind: opPut, key: tx.engine.Key(r.Index)}, r)
	}
	return revision, err
}

// ended is the context of a transaction whose function has returned.
type ended struct{ context.Context }

func (ended) Err() error { return &OptionError{Option: "the transaction", Reason: "has ended"} }

// A Tx is a transaction: see [Bucket.Transact]. Its calls are those of [Bucket], with the same options and errors. They see
// the state of the bucket when the function was called, together with the writes of the transaction.
//
// These get their revisions at the end. Until then an entry that the transaction has written has revision 0, which Update
// expects for it. If a key is written several times, only the last write gets a revision, and
// counts: a Purge that another write follows removes no history. History, GetRevision and GetAt have only revisions.
//
// A Tx belongs to the goroutine that runs the function, and can be used until that returns.
type Tx struct {
	b      *Bucket
	ctx    context.Context
	engine *mvcc.Tx
}

// Put is [Bucket.Put].
func (tx *Tx) Put(key string, value []byte, opts ...PutOption) error {
	return tx.Write(PutOp(key, value, opts...))
}

// PutString is [Bucket.PutString].
func (tx *Tx) PutString(key, value string, opts ...PutOption) error {
	return tx.Put(key, []byte(value), opts...)
}

// Create is [Bucket.Create].
func (tx *Tx) Create(key string, value []byte, opts ...PutOption) error {
	return tx.Write(CreateOp(key, value, opts...))
}

// Update is [Bucket.Update].
func (tx *Tx) Update(key string, value []byte, revision uint64, opts ...PutOption) error {
	return tx.Write(UpdateOp(key, value, revision, opts...))
}

// Delete is [Bucket.Delete].
func (tx *Tx) Delete(key string, opts ...DeleteOption) error { return tx.Write(DeleteOp(key, opts...)) }

// Purge is [Bucket.Purge].
func (tx *Tx) Purge(key string, opts ...DeleteOption) error { return tx.Write(PurgeOp(key, opts...)) }

// Revert is [Bucket.Revert].
func (tx *Tx) Revert(key string, revision uint64, opts ...PutOption) error {
	return tx.Write(RevertOp(key, revision, opts...))
}

// Write is [Bucket.Write]. If the bucket would be too large, Transact returns the error.
func (tx *Tx) Write(op Op) error {
	if op.kind == opRevert && op.fault == nil {
		old, err := tx.GetRevision(op.key, op.revision)
		if e, ok := errors.AsType[*RevisionError](err); ok {
			e.Op = op.kind.String()
		}
		if err != nil {
			return err
		}
		if op.kind, op.value = opPut, old.Value; op.headers == nil {
			op.headers = old.Headers
		}
	}
	ops, writes := []Op{op}, make([]mvcc.Write, 1)
	at, err := tx.b.prepare(tx.ctx, ops, writes)
	if _, err = tx.b.commitError(ops, at, err); err != nil { // it also finds invalid keys
		return err
	}
	if r := tx.engine.Write(writes[0]); r != nil {
		return tx.b.rejected(&op, r)
	}
	return nil
}

// Edit is [Bucket.Edit], and calls edit once.
func (tx *Tx) Edit(key string, edit func(old Entry) ([]byte, error), opts ...PutOption) error {
	op, old := PutOp(key, nil, opts...), tx.b.absent(key)
	err := cmp.Or(checkKey("edit", tx.b.name, key, op.anyKey), tx.ctx.Err())
	if v := tx.engine.Newest(key); v != nil && err == nil {
		old = Entry{}
		_, err = tx.b.read(&old, v, false)
	}
	if err == nil {
		op.value, err = edit(old)
	}
	if err != nil {
		return err
	}
	return tx.Write(op)
}

// Get is [Bucket.Get].
func (tx *Tx) Get(key string) (Entry, error) { return tx.newest("get", key, false) }

// Newest is [Bucket.Newest].
func (tx *Tx) Newest(key string) (Entry, error) { return tx.newest("get newest", key, true) }

// newest is Get, or with markers Newest.
func (tx *Tx) newest(op, key string, markers bool) (e Entry, err error) {
	if v := tx.engine.Newest(key); v != nil && (v.Op == store.Put || markers) {
		_, err = tx.b.read(&e, v, markers)
		return e, err
	}
	return Entry{}, tx.missing(op, key, nil)
}

// Revision returns the newest revision that the bucket had when the function was called. For the transaction, every later
// write is then a change.
func (tx *Tx) Revision() uint64 {
	tx.engine.ReadAll()
	return tx.engine.Revision()
}

// GetRevision is [Bucket.GetRevision].
func (tx *Tx) GetRevision(key string, revision uint64) (Entry, error) {
	if v := tx.engine.At(key, revision); v != nil && v.Op == store.Put && v.Revision == revision {
		return tx.b.older(v, false)
	}
	_, err := tx.b.GetRevision(tx.ctx, key, revision)
	return Entry{}, tx.missing("get revision", key, err)
}

// GetAt is [Bucket.GetAt].
func (tx *Tx) GetAt(key string, revision uint64) (Entry, error) {
	if err := tx.ctx.Err(); err != nil {
		return Entry{}, tx.b.keyFirst("get", key, err)
	}
	return tx.b.getAt(tx.engine.View, key, revision, tx.engine.At(key, revision))
}

// History is [Bucket.History].
func (tx *Tx) History(key string) ([]Entry, error) {
	var versions []*mvcc.Version
	for v := tx.engine.At(key, math.MaxUint64); v != nil; v = tx.engine.At(key, v.Revision-1) {
		versions = append(versions, v)
	}
	if len(versions) == 0 {
		return nil, tx.missing("history", key, nil)
	}
	slices.Reverse(versions)
	entries, _, err := tx.b.entries(versions)
	return entries, err
}

// missing returns the error for a version that was not found. The bucket can have a reason.
func (tx *Tx) missing(op, key string, reason error) error {
	return tx.b.keyFirst(op, key, cmp.Or(reason, tx.ctx.Err(), tx.b.notFound(op, key)))
}

// Entries is [Bucket.Entries].
func (tx *Tx) Entries(pattern string, opts ...ListOption) iter.Seq2[Entry, error] {
	return tx.entries("list entries", pattern, opts)
}

func (tx *Tx) entries(op, pattern string, opts []ListOption) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		l, err := tx.b.parseList(op, pattern, opts)
		if err = cmp.Or(err, tx.ctx.Err()); err != nil {
			yield(Entry{}, err)
			return
		}
		l.entries(tx.ctx, tx.engine.List(&l.keys, !l.metaOnly), yield)
	}
}

// Keys is [Bucket.Keys].
func (tx *Tx) Keys(pattern string, opts ...ListOption) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for e, err := range tx.entries("list keys", pattern, append(opts[:len(opts):len(opts)], MetaOnly())) {
			if !yield(e.Key, err) {
				return
			}
		}
	}
}
