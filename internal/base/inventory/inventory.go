// Package inventory records which value of each key a materialized view holds, and when it
// expires, without keeping the values. A kv.Copy uses it to skip unchanged keys during a resync.
package inventory

import (
	"hash/maphash"

	"github.com/google/btree"

	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/base/shrink"
	"github.com/revkv/kv/internal/base/sorted"
)

// A Value identifies a value of a key. The zero Value is an unknown one. Times are in Unix
// nanoseconds.
type Value struct {
	Revision uint64
	Created  int64
	Digest   uint64 // of the bytes and headers; 0 if unknown
	Expires  int64  // 0 if the value does not expire
}

// Is reports whether v is the same value as a delivered one. The revision and the time do not
// suffice: an edited export is imported with both unchanged.
func (v Value) Is(delivered Value) bool {
	sameContent := v.Digest == 0 || v.Digest == delivered.Digest
	return sameContent && v.Revision == delivered.Revision && v.Created == delivered.Created
}

var seed = maphash.MakeSeed()

// Digest returns a hash of a value and its headers that is never 0. It is valid in this process only.
func Digest(value []byte, headers map[string][]string) uint64 {
	sum := maphash.Bytes(seed, value)
	if len(headers) > 0 {
		sum = 31*sum + maphash.String(seed, header.Encode(headers))
	}
	return sum | 1
}

// An Inventory maps keys to values. Methods that only read may be called concurrently.
type Inventory struct {
	values    map[string]Value
	peak      shrink.Peak          // of values
	deadlines sorted.Set[deadline] // of the values that expire
}

type deadline struct {
	at  int64
	key string
}

func (d deadline) less(other deadline) bool {
	if d.at != other.at {
		return d.at < other.at
	}
	return d.key < other.key
}

// New returns an empty inventory.
func New() *Inventory {
	const degree = 16
	return &Inventory{values: map[string]Value{}, deadlines: btree.NewG(degree, deadline.less)}
}

// Len returns the number of keys.
func (in *Inventory) Len() int { return len(in.values) }

// Get returns the value of a key, and whether the inventory contains the key.
func (in *Inventory) Get(key string) (Value, bool) {
	v, ok := in.values[key]
	return v, ok
}

// Set records the value of a key.
func (in *Inventory) Set(key string, v Value) {
	in.dropDeadline(key)
	in.values[key] = v
	if v.Expires != 0 {
		in.deadlines.ReplaceOrInsert(deadline{v.Expires, key})
	}
}

// Delete removes a key.
func (in *Inventory) Delete(key string) {
	in.dropDeadline(key)
	delete(in.values, key)
	in.values = shrink.Map(in.values, &in.peak)
}

func (in *Inventory) dropDeadline(key string) {
	if at := in.values[key].Expires; at != 0 {
		in.deadlines.Delete(deadline{at, key})
	}
}

// Keys returns a new set of all keys.
func (in *Inventory) Keys() map[string]bool {
	keys := make(map[string]bool, len(in.values))
	for key := range in.values {
		keys[key] = true
	}
	return keys
}

// NextExpiry returns the key that expires first and its deadline, or false if no key expires.
func (in *Inventory) NextExpiry() (key string, at int64, ok bool) {
	first, ok := in.deadlines.Min()
	return first.key, first.at, ok
}

// DistrustRevisions makes the values without a digest unknown. Call it when the bucket has been
// replaced, because a revision then no longer identifies a value.
func (in *Inventory) DistrustRevisions() {
	for key, v := range in.values {
		if v.Digest == 0 {
			in.values[key] = Value{Expires: v.Expires}
		}
	}
}
