// Package rule states which writes a bucket accepts and which revisions it keeps. It has no state
// and takes no lock. Commits, groups, transactions, followed logs, replicas and the NATS adapter
// differ in where they find the history of a key, but not in what they do with it.
//
//	call     condition             writes            older revisions
//	put      Always                a value           stay, up to the history depth
//	create   IfAbsent              a value           stay, up to the history depth
//	update   IfNewest              a value           stay, up to the history depth
//	revert   IfKept                the older value   stay, up to the history depth
//	delete   Always, or IfNewest   a delete marker   stay, up to the history depth
//	purge    Always, or IfNewest   a purge marker    are trimmed
package rule

import (
	"math"

	"github.com/revkv/kv/store"
)

// Trimmed returns how many revisions a write trims from the history of its key, given the number
// that the key has before it. They are the oldest ones. A key keeps its newest revisions up to the
// history depth, markers included, and none that is older than a purge marker.
//
// This is the only statement of trimming: the next four functions are derived from it. It must
// leave a key at most 255 revisions, which the engine counts in a byte.
func Trimmed(depth int, op store.Operation, revisions int) int {
	if op == store.Purge {
		return revisions
	}
	return max(revisions+1-depth, 0)
}

// Kept returns how many revisions a key has after a write, given the number that it had before.
func Kept(depth int, op store.Operation, revisions int) int {
	return revisions + 1 - Trimmed(depth, op, revisions)
}

// Capacity returns the most revisions that a key can have.
func Capacity(depth int) int {
	for n := 1; ; n++ {
		if max(Kept(depth, store.Put, n), Kept(depth, store.Delete, n), Kept(depth, store.Purge, n)) <= n {
			return n
		}
	}
}

// KeepsHistory reports whether a key can have more than one revision.
func KeepsHistory(depth int) bool { return Capacity(depth) > 1 }

// EndsHistory reports whether a write trims all older revisions of its key at any history depth.
func EndsHistory(op store.Operation) bool { return Kept(math.MaxUint8, op, 1) == 1 }

// A Condition says when a write is accepted.
type Condition uint8

const (
	Always   Condition = iota
	IfNewest           // the wanted revision is the newest one of the key; 0 if the key has none
	IfAbsent           // the key has no revision, or its newest one is a marker
	IfKept             // the wanted revision is a kept value of the key
)

// A Revision is what a condition needs to know of a revision. The zero Revision is none.
type Revision struct {
	Number uint64
	Op     store.Operation
}

// Holds reports whether the condition holds, given the revision of the key that it concerns. For
// IfKept that is the wanted one if it is kept. For the others it is the newest.
func (c Condition) Holds(wanted uint64, found Revision) bool {
	switch c {
	case IfNewest:
		return found.Number == wanted
	case IfAbsent:
		return found.Op != store.Put
	case IfKept:
		return found.Number == wanted && found.Op == store.Put
	}
	return true
}
