// Package inventory records which value of each key a materialized view holds, and when it
// expires, without keeping the values. A kv.Copy uses it to skip unchanged keys during a resync.
package inventory

import (
	"hash/maphash"
	"iter"
	"slices"

	"github.com/google/btree"

	"github.com/revkv/kv/internal/base/dense"
	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/base/shrink"
	"github.com/revkv/kv/internal/base/sorted"
)

// A Value describes the value of a key. The zero Value is an unknown one.
type Value struct {
	Stamp   Stamp
	Expires int64 // in Unix nanoseconds; 0 if the value does not expire
}

// A Stamp is a hash that identifies a value, or 0 if the value is unknown. It is valid in this process
// only.
type Stamp uint64

const (
	isKnown    Stamp = 1 << iota // the bit is set in every stamp
	hasContent                   // the stamp covers the bytes and headers
)

var seed = maphash.MakeSeed()

// StampOf returns the stamp of a revision whose content is unknown.
func StampOf(revision uint64, created int64) Stamp {
	return Stamp(maphash.Comparable(seed, [2]uint64{revision, uint64(created)}))&^hasContent | isKnown
}

// With returns a stamp that covers the content too. The revision and the time do not suffice: an
// edited export is imported with both unchanged.
func (s Stamp) With(value []byte, headers map[string][]string) Stamp {
	const prime = 31
	sum := prime*uint64(s) + maphash.Bytes(seed, value)
	if len(headers) > 0 {
		sum = prime*sum + maphash.String(seed, header.Encode(headers))
	}
	return Stamp(sum) | hasContent | isKnown
}

// An Inventory maps keys to values. Methods that only read may be called concurrently.
type Inventory struct {
	entries   []entry
	positions *dense.Table // of entries

	// unconfirmed has a flag for each entry from Unconfirm until Settle has finished, and is otherwise
	// nil. A set of keys would cost three more lookups for each key (BenchmarkCopyResume).
	unconfirmed []bool

	// Only the values that expire are in these two.
	expires   map[string]int64
	peak      shrink.Peak // of expires
	deadlines sorted.Set[deadline]
}

type entry struct {
	key   string
	stamp Stamp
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
	in := &Inventory{expires: map[string]int64{}, deadlines: btree.NewG(degree, deadline.less)}
	in.positions = dense.New(func(position int) string { return in.entries[position].key })
	return in
}

// Len returns the number of keys.
func (in *Inventory) Len() int { return len(in.entries) }

// Get returns the value of a key, and whether the inventory contains the key.
func (in *Inventory) Get(key string) (Value, bool) {
	position, ok := in.positions.Find(key)
	if !ok {
		return Value{}, false
	}
	return Value{in.entries[position].stamp, in.expires[key]}, true
}

// Set records the value of a key.
func (in *Inventory) Set(key string, v Value) {
	if position, ok := in.positions.Find(key); ok {
		in.dropDeadline(key)
		in.entries[position] = entry{key, v.Stamp}
	} else {
		in.entries = append(in.entries, entry{key, v.Stamp})
		in.positions.Append()
		if in.unconfirmed != nil {
			in.unconfirmed = append(in.unconfirmed, false)
		}
	}
	if v.Expires != 0 {
		in.expires[key] = v.Expires
		in.deadlines.ReplaceOrInsert(deadline{v.Expires, key})
	}
}

// Delete removes a key.
func (in *Inventory) Delete(key string) {
	if position, ok := in.positions.Find(key); ok {
		in.dropDeadline(key)
		in.positions.Remove(position)
		in.entries = dense.Cut(in.entries, position)
		if in.unconfirmed != nil {
			in.unconfirmed = dense.Cut(in.unconfirmed, position)
		}
	}
}

func (in *Inventory) dropDeadline(key string) {
	if at, ok := in.expires[key]; ok {
		in.deadlines.Delete(deadline{at, key})
		delete(in.expires, key)
		in.expires = shrink.Map(in.expires, &in.peak)
	}
}

// Keys yields all keys, in no order.
func (in *Inventory) Keys() iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, e := range in.entries {
			if !yield(e.key) {
				return
			}
		}
	}
}

// Unconfirm makes all present keys unconfirmed.
func (in *Inventory) Unconfirm() { in.unconfirmed = slices.Repeat([]bool{true}, len(in.entries)) }

// Confirm exempts a key from Settle.
func (in *Inventory) Confirm(key string) {
	if in.unconfirmed == nil {
		return
	}
	if position, ok := in.positions.Find(key); ok {
		in.unconfirmed[position] = false
	}
}

// Settle calls settle for each unconfirmed key, and then confirms that key. The function may set or
// delete its key. If it fails, that key and the remaining ones stay unconfirmed.
func (in *Inventory) Settle(settle func(key string) error) error {
	// The loop runs backwards, so the entry that takes the position of a deleted one is settled already.
	for position := len(in.unconfirmed) - 1; position >= 0; position-- {
		if !in.unconfirmed[position] {
			continue
		}
		if err := settle(in.entries[position].key); err != nil {
			return err
		}
		if position < len(in.unconfirmed) {
			in.unconfirmed[position] = false
		}
	}
	in.unconfirmed = nil
	return nil
}

// NextExpiry returns the key that expires first and its deadline, or false if no key expires.
func (in *Inventory) NextExpiry() (key string, at int64, ok bool) {
	first, ok := in.deadlines.Min()
	return first.key, first.at, ok
}

// DistrustRevisions makes the values unknown whose stamps do not cover their content. Call it when the
// bucket has been replaced, because a revision then no longer identifies a value.
func (in *Inventory) DistrustRevisions() {
	for i, e := range in.entries {
		if e.stamp&hasContent == 0 {
			in.entries[i].stamp = 0
		}
	}
}
