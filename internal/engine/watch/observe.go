package watch

import "github.com/revkv/kv/internal/engine/index"

// An Observer receives each version as it is published, with its value and the revision that was
// the newest of its key just before, or 0. It runs with the lock held, so it must not block or
// call the engine's locking methods. The value is valid only during the call.
type Observer func(v *index.Version, value []byte, previous uint64)

// observe passes a published write to the watcher's observer. It skips a replayed write whose
// value could not be read.
func (w *Watcher) observe(a *index.Addition) {
	if len(a.Value) == int(a.Size) {
		w.observer(a.Version, a.Value, a.Previous)
	}
}
