package index

import (
	"iter"
	"maps"
	"sync"
	"sync/atomic"
)

// Notes holds a number for a few versions, by revision. A field of [Version] would cost memory for
// all of them. A note lasts at least as long as its version is linked. The zero Notes is empty, and
// safe for concurrent use.
type Notes struct {
	used atomic.Bool // false if there is no note

	mu      sync.Mutex
	numbers map[uint64]uint64
	unread  iter.Seq2[uint64, uint64] // the notes of LowerAll that are not in numbers yet, or nil
	changes int                       // notes and removed versions since the last Prune
}

// IsEmpty reports whether there is no note.
func (n *Notes) IsEmpty() bool { return !n.used.Load() }

// lock locks n.mu, and reads the unread notes.
func (n *Notes) lock() {
	n.mu.Lock()
	if n.unread == nil {
		return
	}
	for revision, number := range n.unread {
		n.lower(revision, number)
	}
	n.unread = nil
}

// Get returns the number of a revision, and whether it has one.
func (n *Notes) Get(revision uint64) (number uint64, ok bool) {
	if !n.used.Load() {
		return 0, false
	}
	n.lock()
	defer n.mu.Unlock()
	number, ok = n.numbers[revision]
	return number, ok
}

// Lower sets the number of a revision, unless it already has an equal or smaller one. It reports
// whether it has set the number.
func (n *Notes) Lower(revision, number uint64) bool {
	n.lock()
	defer n.mu.Unlock()
	return n.lower(revision, number)
}

// LowerAll calls Lower for each pair of a sequence, which must not be empty or change. It defers
// that until a note is first needed, which in most short-lived processes is never.
func (n *Notes) LowerAll(notes iter.Seq2[uint64, uint64]) {
	n.lock()
	defer n.mu.Unlock()
	n.unread = notes
	n.used.Store(true)
}

func (n *Notes) lower(revision, number uint64) bool {
	if old, ok := n.numbers[revision]; ok && old <= number {
		return false
	}
	if n.numbers == nil {
		n.numbers = map[uint64]uint64{}
	}
	n.used.Store(true)
	n.numbers[revision] = number
	n.changes++
	return true
}

// All returns a copy of the notes.
func (n *Notes) All() map[uint64]uint64 {
	n.lock()
	defer n.mu.Unlock()
	return maps.Clone(n.numbers)
}

// Clear removes all notes.
func (n *Notes) Clear() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.numbers = nil
	n.unread = nil
	n.used.Store(false)
}

// Prune removes the notes of published revisions that an index has unlinked. The index has all keys
// of its log, and no change is applied concurrently.
func (n *Notes) Prune(x *Index) {
	n.lock()
	defer n.mu.Unlock()
	n.prune(x)
}

// PruneIfDue is told how many versions the index has dropped. It calls Prune once the drops and new
// notes since the last one exceed half of the notes, so that pruning takes amortized constant time.
func (n *Notes) PruneIfDue(x *Index, dropped int) {
	if !n.used.Load() {
		return
	}
	n.lock()
	defer n.mu.Unlock()
	n.changes += dropped
	if 2*n.changes > len(n.numbers) {
		n.prune(x)
	}
}

func (n *Notes) prune(x *Index) {
	before := len(n.numbers)
	maps.DeleteFunc(n.numbers, func(revision, _ uint64) bool {
		return revision <= x.Published() && x.At(revision) == nil
	})
	if len(n.numbers) < before { // a map never shrinks
		n.numbers = maps.Collect(maps.All(n.numbers))
	}
	n.changes = 0
	n.used.Store(len(n.numbers) > 0)
}
