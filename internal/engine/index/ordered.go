package index

import (
	"sync"
	"sync/atomic"

	"github.com/revkv/kv/internal/base/shrink"
	"github.com/revkv/kv/store"
)

// A treeKind names one of the two B-trees of an index. Deleted keys have a tree of their own, so a
// listing never passes them, however many there are.
type treeKind int

const (
	valueTree  treeKind = iota // keys whose newest version is a value
	markerTree                 // keys whose newest version is a marker
	noTree

	treeKinds = noTree
)

// Trees is a set of the B-trees of an index.
type Trees uint8

const (
	ValueTree  Trees = 1 << valueTree  // the keys whose newest version is a value
	MarkerTree Trees = 1 << markerTree // the deleted keys
)

func (t Trees) has(kind treeKind) bool { return t&(1<<kind) != 0 }

// treeOf returns which tree holds a key, given its newest version or nil.
func treeOf(newest *Version) treeKind {
	if newest == nil {
		return noTree
	}
	return treeOfOp(newest.Op)
}

func treeOfOp(op store.Operation) treeKind {
	if op == store.Put {
		return valueTree
	}
	return markerTree
}

// orderedKeys maintains one B-tree of revision logs, and the clones that snapshots read.
//
// Inserting a key into the tree costs more than the rest of a write (BenchmarkCreate), so writers
// only append the key to a list of changes. The next ordered read merges the changes into the tree.
// The first ordered read builds the tree from all keys, so a bucket without such reads has none.
// The list begins with the first snapshot. If it grows too long, both are discarded.
//
// Changes are numbered, and a snapshot records the next number when it is opened. Its tree is the
// current tree after each key between the two numbers was looked up in the snapshot:
//
//	changes    ... 7 a   8 b   9 a   10 c
//	tree       includes the changes before 8
//	snapshot   opened at 10: the tree, with b and a as the snapshot sees them
//
// If the tree is in use, the reader merges into a copy-on-write clone, which becomes the current
// tree. Otherwise it merges in place (BenchmarkInsertScan).
type orderedKeys struct {
	merging sync.Mutex // held by the reader that merges changes; taken before the lock

	// The lock guards these fields.
	current *sharedTree // nil before the first merge, and after reset
	piles   []*pile     // those that current may still have: see piles.go
	merged  uint64      // current includes the changes before this number
	first   uint64      // the number of changes[0]
	changes []string    // keys that have entered or left the tree
	peak    shrink.Peak // of changes
	logging bool        // a snapshot was opened since the last reset
}

// A sharedTree is a tree with a reference count. It is immutable while it has users.
type sharedTree struct {
	tree
	users atomic.Int32 // the open snapshots that hold it, and the walks in progress
}

func (t *sharedTree) acquire() { t.users.Add(1) }
func (t *sharedTree) release() { t.users.Add(-1) }

// noteChange records that a key has entered or left the tree.
func (o *orderedKeys) noteChange(key string, limit int) {
	if !o.logging {
		o.first++
		return
	}
	o.changes = append(o.changes, key)
	o.limitChanges(limit)
}

// limitChanges discards the tree if it lags by more than limit changes. Building a new tree is then
// cheaper than merging, and the old one may hold many removed keys.
func (o *orderedKeys) limitChanges(limit int) {
	if len(o.changes) <= limit {
		return
	}
	o.discardChanges(o.merged) // only old snapshots need these
	if len(o.changes) > limit/2 {
		o.reset()
	}
}

// discardChanges discards the changes before a number.
func (o *orderedKeys) discardChanges(before uint64) {
	if before <= o.first {
		return
	}
	o.peak.Note(len(o.changes))
	o.changes = shrink.Slice(o.changes[before-o.first:], &o.peak)
	o.first = before
}

// reset discards the tree and all changes. The next ordered read builds a new tree.
func (o *orderedKeys) reset() {
	o.first += uint64(len(o.changes))
	o.current = nil
	o.piles = nil
	o.changes = nil
	o.peak = 0
	o.logging = false
}

// snapshot is called for each new snapshot. It returns the number of the next change, and acquires the
// current tree if that includes all earlier changes.
func (o *orderedKeys) snapshot() (number uint64, t *sharedTree) {
	o.logging = true
	number = o.first + uint64(len(o.changes))
	if o.current == nil || o.merged != number {
		return number, nil
	}
	o.current.acquire()
	return number, o.current
}

// changesUntil returns the keys in which the current tree can differ from the tree at a number. It
// is not ok if they are unknown.
func (o *orderedKeys) changesUntil(number uint64) (keys []string, ok bool) {
	from, to := min(o.merged, number), max(o.merged, number)
	if o.current == nil || from < o.first {
		return nil, false
	}
	return o.changes[from-o.first : to-o.first], true
}

// canAdvanceTo reports whether the tree at a number can become the current one: it is not older,
// and all later changes are known.
func (o *orderedKeys) canAdvanceTo(number uint64) bool {
	return o.logging && number >= o.first && (o.current == nil || number >= o.merged)
}
