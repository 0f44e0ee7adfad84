package mvcc

import (
	"iter"
	"slices"
)

// This file lets the writer of an engine that follows a log compare the two. Unlike reads, these
// methods include the versions that have expired, or that an expired one hides.

// heldBatch is how many versions Held collects each time that it takes the lock.
const heldBatch = 1024

// Held yields the kept versions after a revision, in ascending order. It includes those that are
// added concurrently.
func (e *Engine) Held(after uint64) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for position := after; ; {
			batch := e.nextHeld(position)
			for _, v := range batch {
				if !yield(v) {
					return
				}
				position = v.Revision
			}
			if len(batch) < heldBatch {
				return
			}
		}
	}
}

func (e *Engine) nextHeld(after uint64) (batch []*Version) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for v := range e.index.Between(after, e.index.Published()) {
		if v.IsKept() {
			batch = append(batch, v)
		}
		if len(batch) == heldBatch {
			break
		}
	}
	return batch
}

// CountHeld returns how many versions with after < revision <= last are kept.
func (e *Engine) CountHeld(after, last uint64) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.index.CountAfter(after) - e.index.CountAfter(max(after, last))
}

// HeldBytes returns the size of the kept versions.
func (e *Engine) HeldBytes() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.index.Counts().Bytes
}

// HeldAt returns the kept versions that have one of these revisions.
func (e *Engine) HeldAt(revisions ...uint64) (versions []*Version) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, revision := range revisions {
		if v := e.index.At(revision); v.IsKept() {
			versions = append(versions, v)
		}
	}
	return versions
}

// HeldOf returns the kept versions of a key, oldest first.
func (e *Engine) HeldOf(key string) []*Version {
	e.mu.Lock()
	defer e.mu.Unlock()
	versions := slices.Collect(e.index.Newest(key).KeptVersions())
	slices.Reverse(versions)
	return versions
}

// ExpiredBy returns the versions that [Part.Expired] would remove for a time, in any order.
func (e *Engine) ExpiredBy(at int64) (versions []*Version) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for revision := range e.lostRevisions(&Part{Expired: at}) {
		if v := e.index.At(revision); v.IsKept() {
			versions = append(versions, v)
		}
	}
	return versions
}
