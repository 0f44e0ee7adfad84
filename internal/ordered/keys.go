// Package ordered has the keys of a bucket in order.
package ordered

import (
	"slices"
	"sort"
	"strings"
)

// Keys are in order, cut into blocks that are never empty and never change. A new version shares all
// blocks without changes with the old one, so a listing can read the old one without a lock:
//
//	listing 1   [a b c] [d e f] [g h]
//	listing 2      |    [d f]      |      after e was removed
type Keys [][]Key

// A Key is the name of a key, with what a listing of keys has to know about its newest revision.
type Key struct {
	Name  string
	Hash  uint32 // of the name, for the caller
	State State
}

// A State describes the newest revision of a key.
type State uint8

const (
	Absent   State = iota // there is none
	Valued                // it has a value without a TTL of its own
	Expiring              // it has a value with one
	Marked                // it is a marker
)

// keysPerBlock is how many keys a new block has. Others have at most twice as many.
const keysPerBlock = 256

// blockOf returns the index of the block that has a name, or would have it.
func (l Keys) blockOf(name string) int {
	return max(sort.Search(len(l), func(i int) bool { return l[i][0].Name > name })-1, 0)
}

// search returns the index of the first key in a block that is not less than a name.
func search(block []Key, name string) (at int, found bool) {
	return slices.BinarySearchFunc(block, name, func(k Key, name string) int { return strings.Compare(k.Name, name) })
}

// With returns the keys after changes, which are in order. The state Absent removes a key.
func (l Keys) With(changes []Key) Keys {
	next := make(Keys, 0, len(l)+len(changes)/keysPerBlock+1)
	for len(changes) > 0 {
		at, n := l.blockOf(changes[0].Name), len(changes)
		next = append(next, l[:at]...)
		var old []Key
		if l = l[at:]; len(l) > 0 {
			old, l = l[0], l[1:]
		}
		if len(l) > 0 {
			n, _ = search(changes, l[0][0].Name)
		}
		next = next.add(merge(old, changes[:n]))
		changes = changes[n:]
	}
	return append(next, l...)
}

// merge returns a block after changes. If a key has several, the last one counts.
func merge(block, changes []Key) []Key {
	merged := make([]Key, 0, len(block)+len(changes))
	for i, c := range changes {
		at, found := search(block, c.Name)
		merged = append(merged, block[:at]...)
		if block = block[at:]; found {
			block = block[1:]
		}
		if c.State != Absent && (i == len(changes)-1 || changes[i+1].Hash != c.Hash || changes[i+1].Name != c.Name) {
			merged = append(merged, c)
		}
	}
	return append(merged, block...)
}

// add appends keys in blocks. If only a few are left in the last block, they join it.
func (l Keys) add(keys []Key) Keys {
	if last := len(l) - 1; last >= 0 && len(l[last])+len(keys) < keysPerBlock {
		l, keys = l[:last], slices.Concat(l[last], keys)
	}
	for len(keys) > 2*keysPerBlock {
		l = append(l, slices.Clone(keys[:keysPerBlock])) // a part would keep the memory of all
		keys = keys[keysPerBlock:]
	}
	if len(keys) > 0 {
		l = append(l, slices.Clone(keys))
	}
	return l
}
