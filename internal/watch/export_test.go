package watch

import "github.com/revkv/kv/internal/index"

// The tests with an engine are in another package, because the engine imports this one.

const (
	MaxQueueBytes = maxQueueBytes
	VersionSize   = versionSize
)

func (w *Watcher) Index() *index.Index { return w.index }
func (w *Watcher) ReadUpTo() uint64    { return w.snapshot.readUpTo }
func (w *Watcher) ValuesOnly() bool    { return w.snapshot.valuesOnly }
func (w *Watcher) NewRemovals() int    { return len(w.newRemovals) }

// Snapshot returns the snapshot of the watcher's view, or nil.
func (w *Watcher) Snapshot() *index.Snapshot {
	if view := w.view.Load(); view != nil {
		return view.Snapshot
	}
	return nil
}

// SetMinDroppedBytes changes the argument of Init for the watcher's registry.
func (w *Watcher) SetMinDroppedBytes(n int64) { w.registry.minDroppedBytes = n }

// CloseIdleViews closes the views of the watcher's registry as a writer does that finds them idle,
// and returns their number.
func (w *Watcher) CloseIdleViews() int {
	var idle []*index.Snapshot
	w.mu.Lock()
	for range 2 { // the first check marks the watchers
		w.registry.droppedBytes = w.registry.minDroppedBytes
		idle = w.registry.takeIdleViews()
	}
	w.mu.Unlock()
	w.index.Close(idle...)
	return len(idle)
}
