package watch

// recentMatches records where the writes that match a watcher were far apart. With that, a watcher
// of a few keys skips the writes of all others instead of reading them (BenchmarkCost).
type recentMatches struct {
	last   uint64            // no later revision matches
	count  uint              // of all ranges
	ranges [4]skippableRange // a ring of the latest ones
}

// A skippableRange is a range without a match: after < revision <= last.
type skippableRange struct{ after, last uint64 }

// skipInterval is after how many versions without an event a watcher looks at its recentMatches,
// which takes a lock. Shorter ranges are not recorded.
const skipInterval = 32

func (m *recentMatches) add(revision uint64) {
	if revision > m.last+skipInterval {
		m.ranges[m.count%uint(len(m.ranges))] = skippableRange{m.last, revision - 1}
		m.count++
	}
	m.last = revision
}

// skip advances a position, at most to last, over the revisions that are known not to match.
func (m *recentMatches) skip(position, last uint64) uint64 {
	if position >= m.last {
		return max(position, last)
	}
	for _, r := range m.ranges {
		if r.after <= position {
			position = max(position, min(r.last, last))
		}
	}
	return position
}

// skipOtherKeys advances the position of the watcher, at most to last, over the writes of keys that
// it does not watch. It does not wait for a writer.
func (w *Watcher) skipOtherKeys(last uint64) {
	if !w.mu.TryLock() {
		return
	}
	defer w.mu.Unlock()
	w.position = w.matches.skip(w.position, last)
}
