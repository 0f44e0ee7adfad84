package kv

import (
	"time"
	"unsafe"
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

// An Op is one write for [Bucket.Write], [Bucket.Apply] or [Bucket.Submit]. Functions such as
// [PutOp] return an Op that does what the corresponding method of Bucket does.
type Op struct {
	kind     opKind
	checked  bool // revision must be the newest
	anyKey   bool // the key can be one that only a server accepts
	key      string
	value    []byte
	revision uint64
	ttl      time.Duration
	deadline int64 // of a restored value, in nanoseconds since 1970; a ttl overrides it
	restores int64 // see engine.Write.Restores
	inherits bool  // deadline comes from the TTL of a bucket: see engine.Inherited
	keepTTL  bool
	keepOwn  bool                // without ttl and keepTTL, the value keeps the own deadline of the one that it replaces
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

// RevertOp writes the value that key had at a revision that is still kept, with its deadline.
func RevertOp(key string, revision uint64, opts ...PutOption) Op {
	op := Op{kind: opRevert, key: key, revision: revision}
	op.set(opts)
	if revision == 0 {
		op = op.reject("the revision", revisionIsZero)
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

// revisionIsZero is the reason why revision 0 is not a valid argument.
const revisionIsZero = "is 0, the first revision is 1"

// lastRevisionOption names [LastRevision] in a fault. Its only invalid argument is 0.
const lastRevisionOption = "LastRevision"

// reject returns the operation marked with an invalid option, which makes it fail.
func (op Op) reject(option, reason string) Op {
	if op.fault == nil || op.expectsRevisionZero() { // a transaction may excuse that fault, but no other
		op.fault = &OptionError{Op: op.kind.String(), Option: option, Reason: reason}
	}
	return op
}

// expectsRevisionZero reports whether the only fault of op is LastRevision(0).
func (op *Op) expectsRevisionZero() bool {
	return op.fault != nil && op.fault.Option == lastRevisionOption
}

func (op *Op) isMarker() bool { return op.kind == opDelete || op.kind == opPurge }

// bytesOf returns the bytes of a string without copying them. Writes never modify a value.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }
