package kv

import (
	"context"
	"errors"
	"time"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/internal/subject"
	"github.com/revkv/kv/store"
)

// opKind is the method that an Op stands for.
type opKind uint8

const (
	opPut opKind = iota + 1
	opCreate
	opUpdate
	opDelete
	opPurge
	opRevert
)

func (k opKind) String() string {
	return [...]string{"no operation", "put", "create", "update", "delete", "purge", "revert"}[k]
}

// An Op is one write: see [Bucket.Write], [Bucket.Apply] and [Bucket.Submit]. Functions such as
// [PutOp] return one. Each does what the method of Bucket with that name does.
type Op struct {
	kind     opKind
	checked  bool // revision must be the newest
	anyKey   bool // the key can be one that only a server accepts
	key      string
	value    []byte
	revision uint64
	ttl      time.Duration
	keepTTL  bool
	headers  map[string][]string // nil if there are none
	fault    *OptionError        // of an invalid option
}

// PutOp writes value under key.
func PutOp(key string, value []byte, opts ...PutOption) Op {
	op := Op{kind: opPut, key: key, value: value}
	op.set(opts)
	return op
}

// CreateOp writes value under key if the key has no value.
func CreateOp(key string, value []byte, opts ...PutOption) Op {
	op := Op{kind: opCreate, key: key, value: value}
	op.set(opts)
	return op
}

// UpdateOp writes value under key if revision is the newest revision of the key; 0 means that it
// has none.
func UpdateOp(key string, value []byte, revision uint64, opts ...PutOption) Op {
	op := Op{kind: opUpdate, key: key, value: value, checked: true, revision: revision}
	op.set(opts)
	return op
}

// DeleteOp writes a delete marker.
func DeleteOp(key string, opts ...DeleteOption) Op { return marker(opDelete, key, opts) }

// PurgeOp writes a purge marker and removes the history of the key.
func PurgeOp(key string, opts ...DeleteOption) Op { return marker(opPurge, key, opts) }

func marker(kind opKind, key string, opts []DeleteOption) Op {
	op := Op{kind: kind, key: key}
	for _, o := range opts {
		if o != nil {
			op = o.deleteOption()(op)
		}
	}
	return op
}

// RevertOp writes the value that key had at a revision that is still kept.
func RevertOp(key string, revision uint64, opts ...PutOption) Op {
	op := Op{kind: opRevert, key: key, revision: revision}
	op.set(opts)
	if revision == 0 {
		op = op.reject("the revision", "is 0, the first revision is 1")
	}
	return op
}

// set applies options.
func (op *Op) set(opts []PutOption) {
	for _, o := range opts {
		if o != nil {
			*op = o.putOption()(*op)
		}
	}
}

// reject returns the operation with an invalid option, which makes it fail.
func (op Op) reject(option, reason string) Op {
	op.fault = &OptionError{Op: op.kind.String(), Option: option, Reason: reason}
	return op
}

// Apply writes several operations atomically: all of them, with consecutive revisions in the given
// order, or none. It returns their revisions.
//
// Each condition is checked against the bucket before the batch. The keys must be different. If an
// operation is rejected, nothing is written, and the error is a [*BatchError]. It names the
// operation and wraps the error that the operation would have returned alone. Three errors concern
// the batch as a whole. If a key occurs twice ([ErrDuplicateKey]), its second operation is named.
// If the values together exceed MaxValueLength ([ErrValueTooLarge]), the operation that does so is named.
// If the bucket would exceed MaxBytes ([ErrBucketFull]), the last operation that writes a value and
// makes the bucket larger is named.
//
// Every call that reads sees all of a batch or nothing, also after a crash. A watcher delivers the
// revisions one by one. When it delivers the first, Get and Entries already find the others. Apply
// copies the values. An empty batch does nothing. A batch waits for the disk once, so it is by far the
// fastest way to write some thousand keys. Other writers of the bucket wait while it is written, for a second or more with
// a million keys. [Bucket.Load] lets them in.
//
//	revs, err := b.Apply(ctx,
//		kv.UpdateOp("account.1", lower, rev1),
//		kv.UpdateOp("account.2", higher, rev2),
//		kv.CreateOp("transfer.77", record))
func (b *Bucket) Apply(ctx context.Context, ops ...Op) ([]uint64, error) {
	if err := differentKeys(b.name, ops); err != nil {
		return nil, err
	}
	first, at, err := b.commit(ctx, ops, make([]mvcc.Write, len(ops)))
	if err != nil {
		if at >= 0 {
			err = &BatchError{Index: at, Key: ops[at].key, Err: err}
		}
		return nil, err
	}
	revisions := make([]uint64, len(ops))
	for i := range revisions {
		revisions[i] = first + uint64(i)
	}
	return revisions, nil
}

// differentKeys checks that no two operations have the same key.
func differentKeys(bucket string, ops []Op) error {
	seen := make(map[string]struct{}, len(ops))
	for i := range ops {
		seen[ops[i].key] = struct{}{}
		if len(seen) == i {
			err := &KeyError{Op: ops[i].kind.String(), Bucket: bucket, Key: ops[i].key, Err: ErrDuplicateKey}
			return &BatchError{Index: i, Key: ops[i].key, Err: err}
		}
	}
	return nil
}

// commit writes all operations or none, and returns the first revision. If one is rejected, at is
// its index; if the error concerns no operation in particular, at is -1. The writes are for commit
// to fill in.
func (b *Bucket) commit(ctx context.Context, ops []Op, writes []mvcc.Write) (first uint64, at int, err error) {
	if at, err = b.prepare(ctx, ops, writes); err == nil {
		if len(ops) == 0 {
			return 0, -1, b.engine.Err()
		}
		if first, err = b.engine.Commit(writes); err == nil {
			return first, -1, nil
		}
	}
	at, err = b.commitError(ops, at, err)
	return 0, at, err
}

// Submit writes op like the method of that name, but does not wait for the disk: it passes the
// revision or the error to done. What one goroutine submits and writes is applied in that order, and
// operations in progress share a sync. So one goroutine can write as fast as many.
//
// Done is called once, before Submit returns or later from another goroutine, and must not block.
// Until then the value must not be changed. When done is called, the write is visible.
// The caller limits how many writes are in progress.
func (b *Bucket) Submit(ctx context.Context, op Op, done func(revision uint64, err error)) {
	ops, writes := []Op{op}, make([]mvcc.Write, 1)
	report := func(revision uint64, err error) {
		if err != nil {
			_, err = b.commitError(ops, -1, err)
		}
		done(revision, err)
	}
	if _, err := b.prepare(ctx, ops, writes); err != nil {
		report(0, err)
	} else {
		b.engine.Submit(writes, report)
	}
}

// commitError returns the error of a commit, and the index of the operation that it is about or -1.
func (b *Bucket) commitError(ops []Op, at int, err error) (int, error) {
	invalid := -1 // index of the operation whose key the engine has rejected
	if r, ok := errors.AsType[*mvcc.Rejection](err); ok {
		at, err = r.Index, b.rejected(&ops[r.Index], r)
		if r.Reason == mvcc.InvalidKey {
			invalid = r.Index
		}
	}
	foreign := b.engine.HasForeignKeys()
	for i := range ops { // after any other error too: an invalid key comes first, and the engine says no more of it
		if foreign && i != invalid && ops[i].isMarker() && subject.CheckForeignKey(ops[i].key) == "" {
			continue // a server or an earlier write with AnyKey can have accepted it
		}
		if invalid := checkKey(ops[i].kind.String(), b.name, ops[i].key, ops[i].anyKey); invalid != nil {
			return i, invalid
		}
	}
	return at, err
}

// prepare checks what does not depend on the state of the bucket, and fills in the writes. It reads the
// values that a revert writes, before any lock is taken. If one is trimmed in the meantime, the engine
// rejects the write.
func (b *Bucket) prepare(ctx context.Context, ops []Op, writes []mvcc.Write) (at int, err error) {
	for i := range ops {
		if fault := ops[i].fault; fault != nil {
			return i, fault
		}
	}
	if err := checkContext(ctx); err != nil {
		return -1, err
	}
	left := MaxValueLength
	for i := range ops {
		op, w := &ops[i], &writes[i]
		w.Op, w.Key, w.Value, w.Revision = store.Put, op.key, op.value, op.revision
		w.TTL, w.KeepTTL = op.ttl, op.keepTTL
		switch op.kind {
		case opCreate:
			w.If = mvcc.IfAbsent
		case opDelete:
			w.Op = store.Delete
		case opPurge:
			w.Op = store.Purge
		case opRevert:
			w.If = mvcc.IfKept
			if w.Value, w.Flags, err = b.oldValue(op.key, op.revision); err != nil {
				return i, err
			}
			if w.Value == nil {
				w.Revision = 0 // there is no value to write: have the engine reject it, as no version has revision 0
			}
		}
		if op.checked {
			w.If = mvcc.IfNewest
		}
		if op.headers != nil {
			r := store.Record{Operation: w.Flags, Value: w.Value}
			r.SetHeaders(op.headers)
			w.Flags, w.Value = r.Operation, r.Value
		}
		if op.anyKey && subject.CheckKey(op.key) != "" && subject.CheckForeignKey(op.key) == "" {
			w.Flags |= store.ForeignKey
		}
		if left -= len(w.Value); left < 0 {
			return i, b.tooLarge(op, MaxValueLength-left, MaxValueLength)
		}
	}
	return -1, nil
}

func (op *Op) isMarker() bool { return op.kind == opDelete || op.kind == opPurge }

// oldValue returns the value of a revision, or nil if it has none or is not kept. If it has headers, they are in front of
// the value, and the flags say so.
func (b *Bucket) oldValue(key string, revision uint64) (value []byte, flags store.Operation, err error) {
	v, _, _ := b.engine.Revision(key, revision)
	if v == nil || v.Op != store.Put {
		return nil, 0, nil
	}
	if value, _, err = b.engine.Value(v); err != nil {
		return nil, 0, b.valueError(v, err)
	}
	return value, v.Flags & store.HasHeaders, nil
}

// rejected returns the error for an operation that the engine has rejected.
func (b *Bucket) rejected(op *Op, r *mvcc.Rejection) error {
	switch r.Reason {
	case mvcc.TooLarge:
		return b.tooLarge(op, int(r.Size), r.Limit)
	case mvcc.Unsupported:
		return &OptionError{Op: op.kind.String(), Option: "Headers or AnyKey", Reason: "is not supported by the store of the database"}
	case mvcc.Full:
		return &SizeError{Op: op.kind.String(), Bucket: b.name, Key: op.key, Size: r.Size, Limit: r.Limit, Err: ErrBucketFull}
	}
	e := &RevisionError{
		Op: op.kind.String(), Bucket: b.name, Key: op.key, Wanted: op.revision, Newest: r.Newest, Err: ErrRevisionMismatch,
	}
	switch op.kind {
	case opCreate:
		e.Err = ErrKeyExists
	case opRevert:
		e.Err = ErrKeyNotFound
	}
	return e
}

func (b *Bucket) tooLarge(op *Op, size int, limit int64) error {
	return &SizeError{
		Op: op.kind.String(), Bucket: b.name, Key: op.key, Size: int64(size), Limit: limit, Err: ErrValueTooLarge,
	}
}
