package message

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// An Entry is a jetstream.KeyValueEntry. It belongs to the caller, its value included.
type Entry struct {
	jetstream.KeyValueEntry // nil; it supplies the methods that a later nats.go adds

	Entry kv.Entry // not embedded, or a field such as Headers would hide such a method

	source *kv.Bucket // see Details
}

var _ jetstream.KeyValueEntry = (*Entry)(nil)

func (e *Entry) Bucket() string     { return e.Entry.Bucket }
func (e *Entry) Key() string        { return e.Entry.Key }
func (e *Entry) Value() []byte      { return BodyOf(&e.Entry) }
func (e *Entry) Revision() uint64   { return e.Entry.Revision }
func (e *Entry) Created() time.Time { return e.Entry.Created }
func (e *Entry) Delta() uint64      { return e.Entry.Delta }

func (e *Entry) Operation() jetstream.KeyValueOp {
	switch e.Entry.Operation {
	case kv.Delete:
		return jetstream.KeyValueDelete
	case kv.Purge:
		return jetstream.KeyValuePurge
	}
	return jetstream.KeyValuePut
}

// Detailed is implemented by an [Entry], and by the types that embed one.
type Detailed interface{ Details() (kv.Entry, *kv.Bucket) }

// Details returns the entry with its headers and deadline, which the caller must not modify. If the entry
// expires, source is the bucket of [Delivered]. Only that knows whether the deadline is the value's own.
func (e *Entry) Details() (details kv.Entry, source *kv.Bucket) {
	details = e.Entry
	details.Value = e.Value()
	return details, e.source
}

// Delivered returns an entry as the client's watchers and History do, with Created in local time.
// source is the local bucket that has the entry, or nil.
func Delivered(source *kv.Bucket, e *kv.Entry) *Entry {
	d := &Entry{Entry: *e}
	if !e.Expires.IsZero() {
		d.source = source
	}
	d.Entry.Created = e.Created.Local()
	return d
}
