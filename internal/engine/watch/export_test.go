package watch

import "github.com/revkv/kv/internal/engine/index"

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

// CheckIdleViews looks for idle views in the watcher's registry as a writer does, and closes them.
// It returns their number.
func (w *Watcher) CheckIdleViews() int {
	w.mu.Lock()
	w.registry.droppedBytes = w.registry.minDroppedBytes
	idle := w.registry.takeIdleViews()
	w.mu.Unlock()
	w.index.Close(idle...)
	return len(idle)
}

// CloseIdleViews makes two checks, the first of which marks the watchers.
func (w *Watcher) CloseIdleViews() int { return w.CheckIdleViews() + w.CheckIdleViews() }

// Interrupt makes the watcher call f whenever it has checked a deadline or read a value. It holds no
// lock then, so f can stand for a concurrent writer.
func (w *Watcher) Interrupt(f func(point string)) { w.source = interrupted{w.source, f} }

type interrupted struct {
	Source
	f func(point string)
}

func (s interrupted) Expired(v *index.Version) bool {
	defer s.f("after-deadline")
	return s.Source.Expired(v)
}

func (s interrupted) Value(v *index.Version) ([]byte, bool, error) {
	defer s.f("after-value")
	return s.Source.Value(v)
}
