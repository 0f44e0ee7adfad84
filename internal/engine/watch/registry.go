package watch

import (
	"bytes"
	"sync/atomic"

	"github.com/revkv/kv/internal/base/ctxsync"
	"github.com/revkv/kv/internal/base/shrink"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine/index"
)

// A Registry has an engine's open watchers. The lock guards the fields that are not atomic.
type Registry struct {
	bucket

	open     map[*Watcher]bool
	peak     shrink.Peak            // of open
	matching subject.Tree[*Watcher] // by narrowed patterns, so a write visits no other prefixes

	withWrites int // how many of the open watchers have a Limit or an Observer

	// Shreds is set while a shred writes its markers. Like removals, they do not count towards the
	// limit of a watcher: they are erased at once, so a watcher that resumed after a lag would miss them.
	Shreds bool

	droppedBytes    int64 // memory of the versions dropped since the last idle check
	minDroppedBytes int64 // the least droppedBytes between two idle checks

	silentChanges atomic.Uint64 // see SilentChanges
}

// Init makes an empty registry for an index, given the lock of its writers. An unread watcher keeps
// its snapshot at least until versions of minDroppedBytes have been dropped.
func (ws *Registry) Init(x *index.Index, mu *ctxsync.Latch, s Source, minDroppedBytes int64) {
	ws.bucket = bucket{x, mu, s}
	ws.open = map[*Watcher]bool{}
	ws.minDroppedBytes = minDroppedBytes
}

// add registers a watcher.
func (ws *Registry) add(w *Watcher) {
	ws.open[w] = true
	ws.count(w, 1)
	for _, p := range w.Patterns.Patterns {
		ws.matching.Add(p.Narrowed(), w)
	}
}

// remove unregisters a watcher, if it is registered.
func (ws *Registry) remove(w *Watcher) {
	if !ws.open[w] {
		return
	}
	delete(ws.open, w)
	ws.open = shrink.Map(ws.open, &ws.peak)
	ws.count(w, -1)
	for _, p := range w.Patterns.Patterns {
		ws.matching.Remove(p.Narrowed(), w)
	}
	for _, release := range w.releases {
		release()
	}
}

// count adds n to the count that includes a watcher.
func (ws *Registry) count(w *Watcher, n int) {
	if w.Limit > 0 || w.observer != nil {
		ws.withWrites += n
	}
}

// StopAll stops all watchers. The caller closes their views.
func (ws *Registry) StopAll(reason error) {
	for w := range ws.open {
		w.stop(reason)
	}
}

// NeedsValues reports whether a watcher receives values together with their writes.
func (ws *Registry) NeedsValues() bool { return ws.withWrites > 0 }

// AnnounceSilentChange counts a change that no event reports, and wakes all watchers.
func (ws *Registry) AnnounceSilentChange() {
	ws.silentChanges.Add(1)
	ws.WakeAll()
}

// WakeAll wakes all watchers.
func (ws *Registry) WakeAll() {
	for w := range ws.open {
		w.WakeUp()
	}
}

// notify wakes the watchers of a key, and queues the version for those that must not skip it.
func (ws *Registry) notify(a *index.Addition) {
	v := a.Version
	var shared []byte // one copy of the value for all queues; nil if v holds the value
	var lagged []*Watcher
	ws.matching.Match(v.Key, func(w *Watcher) {
		if w.observer != nil {
			w.observe(a)
			return
		}
		if w.hasBounds && !w.Patterns.Match(v.Key) { // ws.matching knows only whole tokens
			return
		}
		if w.Limit > 0 {
			if shared == nil && !v.HoldsValue() && w.wantsValue(v) {
				shared = bytes.Clone(a.Value)
			}
			if overflowed := w.enqueue(v, shared, ws.Shreds); overflowed && w.view.Load() == nil {
				lagged = append(lagged, w)
			}
		}
		w.matches.add(v.Revision)
		if w.wokenBy.Load() == waiting && w.wokenBy.CompareAndSwap(waiting, v.Revision) {
			w.WakeUp()
		}
	})
	for _, w := range lagged { // stopping changes ws.matching
		w.stop(ErrLagged)
	}
}

// takeIdleViews takes the snapshots away from watchers that were not read while as much data was
// dropped as the bucket holds. All unread watchers together therefore retain at most twice the
// size of the bucket. A watcher with a limit stops, because it would skip versions. The caller
// closes the views.
func (ws *Registry) takeIdleViews() (idle []*index.Snapshot) {
	counts := ws.index.Counts()
	bucketBytes := counts.Bytes + versionSize*int64(counts.Values)
	if ws.droppedBytes < max(ws.minDroppedBytes, bucketBytes) {
		return nil
	}
	ws.droppedBytes = 0
	for w := range ws.open {
		view := w.view.Load()
		if view == nil {
			continue
		}
		if wasIdle := w.idle.Swap(true); !wasIdle {
			continue
		}
		if !w.view.CompareAndSwap(view, nil) {
			continue
		}
		idle = append(idle, view.Snapshot)
		if w.Limit > 0 {
			w.stop(ErrLagged)
		} else if !w.wasRead.Load() {
			w.forgetSnapshot()
		}
	}
	return idle
}

// versionSize is about what a version takes in memory besides its key and value.
const versionSize = 128

// Announce notifies the watchers of the versions that a change has added. If it lacks revisions or
// values, the watchers that must not skip any stop.
func (ws *Registry) Announce(c *index.Change, incomplete bool) {
	if incomplete {
		ws.stopQueuedWatchers()
	}
	for i := range c.Added {
		a := &c.Added[i]
		ws.notify(a)
		if c.Removes && !a.IsKept() && c.Last(a.Key).Is(a.Version) && ws.index.Visible(a.Key) == nil {
			ws.retract(a.Version)
		}
	}
	if idle := ws.takeIdleViews(); len(idle) > 0 {
		go ws.index.Close(idle...) // in batches, between writes
	}
}

// NoteDrop counts a dropped version towards the next idle check.
func (ws *Registry) NoteDrop(v *index.Version) { ws.droppedBytes += v.Bytes() + versionSize }

// Len returns the number of open watchers.
func (ws *Registry) Len() int { return len(ws.open) }

// SilentChanges counts the calls of AnnounceSilentChange. It needs no lock.
func (ws *Registry) SilentChanges() uint64 { return ws.silentChanges.Load() }

// stopQueuedWatchers stops the watchers that must not skip a version, and closes their views.
func (ws *Registry) stopQueuedWatchers() {
	for w := range ws.open {
		if w.Limit == 0 {
			continue
		}
		w.stop(ErrLagged)
		if view := w.view.Swap(nil); view != nil {
			go ws.index.Close(view.Snapshot)
		}
	}
}
