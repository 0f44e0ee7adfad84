package backend

import (
	"encoding/json"
	"math"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// The buckets of [DirectoryLock] and [Remote.Lock] let package lease hold the lock of a command.
// They implement only the methods that package lease calls, and translate its values:
//
//   - Where keys can have a TTL, the value is the name of the holder, and the key expires by itself.
//     Scripts read that value, and earlier releases of kv wait for the key to expire.
//   - A key with any other value than a lease is a lock that is held until the key is removed.

// A Lock describes the lock of a command.
type Lock struct {
	Holder string
	TTL    time.Duration
}

// A lockCodec translates between the values of package lease and the stored entries.
type lockCodec struct {
	Lock
	written atomic.Pointer[[]byte] // the last value of package lease
}

// encode returns the write that stores a value of package lease.
func (c *lockCodec) encode(method Method, key string, value []byte, last uint64) Write {
	c.written.Store(&value)
	return Write{Method: method, Key: key, Value: []byte(c.Holder), Revision: last, TTL: c.TTL, HasTTL: true}
}

// A leaseRecord is a value of package lease.
type leaseRecord struct {
	Holder string        `json:"holder"`
	TTL    time.Duration `json:"ttl"`
	ID     string        `json:"id"`
}

// decode returns an entry as package lease expects it. own means that it is the result of encode.
func (c *lockCodec) decode(e kv.Entry, own bool) jetstream.KeyValueEntry {
	var r leaseRecord
	switch {
	case own:
		e.Value = *c.written.Load()
	case json.Unmarshal(e.Value, &r) != nil, r.ID == "", r.TTL <= 0:
		r = leaseRecord{Holder: string(e.Value), TTL: math.MaxInt64, ID: "value " + string(e.Value)}
		e.Value, _ = json.Marshal(r) // strings and numbers always encode
	}
	return lockEntry{entry: e}
}

// A lockEntry is a jetstream.KeyValueEntry with a value.
type lockEntry struct {
	jetstream.KeyValueEntry // nil; it supplies the methods that a later nats.go adds

	entry kv.Entry
}

func (e lockEntry) Bucket() string                  { return e.entry.Bucket }
func (e lockEntry) Key() string                     { return e.entry.Key }
func (e lockEntry) Value() []byte                   { return e.entry.Value }
func (e lockEntry) Revision() uint64                { return e.entry.Revision }
func (e lockEntry) Created() time.Time              { return e.entry.Created }
func (e lockEntry) Delta() uint64                   { return 0 }
func (e lockEntry) Operation() jetstream.KeyValueOp { return jetstream.KeyValuePut }
