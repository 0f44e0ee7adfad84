package mvcc

import "slices"

// recentMatches are the revisions of the last writes that match a watcher. With them, a watcher of
// a few keys skips the writes of all others instead of reading them (BenchmarkCost).
type recentMatches struct {
	revisions [8]uint64 // a ring; every match after the least of them is in it
	count     uint      // of all matches
}

// skipInterval is after how many versions without an event a watcher looks at its recentMatches,
// which takes a lock.
const skipInterval = 32

// init begins the record after a revision.
func (m *recentMatches) init(published uint64) {
	for i := range m.revisions {
		m.revisions[i] = published
	}
}

func (m *recentMatches) add(revision uint64) {
	m.revisions[m.count%uint(len(m.revisions))] = revision
	m.count++
}

// skip advances a position, at most to last, over the revisions that are known not to match.
func (m *recentMatches) skip(position, last uint64) uint64 {
	if position < slices.Min(m.revisions[:]) {
		return position
	}
	for _, revision := range m.revisions {
		if revision > position {
			last = min(last, revision-1)
		}
	}
	return max(position, last)
}

// skipOtherKeys advances the position of the watcher, at most to last, over the writes of keys that
// it does not watch. It does not wait for a writer.
func (w *Watcher) skipOtherKeys(last uint64) {
	if !w.engine.mu.TryLock() {
		return
	}
	defer w.engine.mu.Unlock()
	w.position = w.matches.skip(w.position, last)
}
