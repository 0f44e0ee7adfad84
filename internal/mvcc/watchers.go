package mvcc

import (
	"bytes"

	"github.com/revkv/kv/internal/subject"
)

// watchers are those of an engine. Engine.mu guards them.
type watchers struct {
	open       map[*Watcher]bool
	matching   subject.Tree[*Watcher]
	lagged     []*Watcher // that publish has to remove
	dropped    int64      // size of the versions that were dropped since limitStates has looked at the watchers
	minDropped int64      // see limitStates
}

// notify tells the watchers of a key that the version of a write is published. Engine.mu is held.
func (e *Engine) notify(write *Write) {
	v := write.version
	var shared []byte // a copy of the value; nil if v has it
	e.watchers.matching.Match(v.Key, func(w *Watcher) {
		if w.Limit > 0 && w.Patterns.Match(v.Key) { // patterns can have bounds that matching does not know
			if shared == nil && e.values != nil && w.wantsValue(v) {
				shared = bytes.Clone(write.Value)
			}
			w.enqueue(v, shared)
		}
		if !w.wokenBy.CompareAndSwap(waiting, v.Revision) {
			return
		}
		w.rouse()
	})
}

// limitStates closes the states of watchers that were not read while as much was dropped as the
// bucket has. So all unread watchers together retain at most twice that. A watcher with a limit
// ends, as it would skip versions.
func (e *Engine) limitStates() {
	if e.watchers.dropped < max(e.watchers.minDropped, e.counts.Bytes+versionSize*int64(e.counts.Values)) {
		return
	}
	e.watchers.dropped = 0
	var idle []*View
	for w := range e.watchers.open {
		state := w.state.Load()
		if state == nil || !w.idle.Swap(true) || !w.state.CompareAndSwap(state, nil) {
			continue
		}
		if idle = append(idle, state); w.Limit > 0 {
			w.stop(ErrLagged)
		}
	}
	if len(idle) > 0 {
		go e.closeViews(idle...) // in portions, between writes
	}
}
