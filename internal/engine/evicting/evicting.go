// Package evicting is the state machine of kv.Bucket.Load in a bucket that evicts. It records the
// keys of a load, and retains their evicted values, so that the load can write them again. Package
// rewrite decides which keys that applies to.
//
// The iterator of the pairs runs only once, so the values must come from the bucket. The load notes
// the revision of each key that it writes or skips. It writes that revision again only while the key
// still has it, or while the engine has it on record as evicted. So it never restores a value that
// another writer has overwritten, deleted or erased.
//
// An evicted value can be read only while a view retains it. One view, which stays open, retains the
// values from before the load. Each batch has a view of its own for the later values, and copies the
// evicted ones before it closes that view.
package evicting

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/rewrite"
)

// A Bucket is the target of a load.
type Bucket struct {
	Name      string
	Engine    *engine.Engine
	Overflows func(size int64) bool // whether a size is more than the bucket can hold

	// CatchUp waits for the writes of other processes. It is nil unless the bucket is on a cluster.
	CatchUp func(context.Context) error
}

// A Load is the record of one load.
type Load struct {
	b         Bucket
	evictions *engine.Evictions
	base      uint64       // the bucket's revision before a load that can skip keys; otherwise 0
	first     *engine.View // retains the values up to base; if the load cannot skip, the closed view of its first batch

	// loaded becomes nil once the keys of the load exceed the bucket. Nothing is written again then, and
	// the bucket keeps the keys that come last.
	loaded map[string]loadedKey
	size   int64 // of the keys and values in loaded
}

// A loadedKey is the revision of a key that a load has written or skipped.
type loadedKey struct {
	revision uint64
	size     int64
	skipped  bool // the revision is from before the load
}

// Begin begins to record evictions. canSkip says whether the load can keep a key's present revision
// instead of writing the key. The caller closes the result.
func Begin(ctx context.Context, b Bucket, canSkip bool) (*Load, error) {
	evictions, err := b.Engine.RecordEvictions(ctx)
	if err != nil {
		return nil, err
	}
	l := &Load{b: b, evictions: evictions, loaded: map[string]loadedKey{}}
	if !canSkip {
		return l, nil
	}
	if l.first, err = l.openView(ctx); err != nil {
		evictions.Close()
		return nil, err
	}
	l.base = l.first.Revision()
	l.coverBetweenBatches()
	return l, nil
}

// Close ends the record, and releases the values.
func (l *Load) Close() {
	l.evictions.Close()
	if l.first != nil {
		l.first.Close()
	}
}

// FirstView returns the oldest view of the load. If the bucket is replaced after it was opened, the
// recorded versions are invalid.
func (l *Load) FirstView() *engine.View { return l.first }

// Expect announces the keys of the next batch with their sizes, to learn early if they do not fit.
func (l *Load) Expect(sizes iter.Seq2[string, int64]) {
	total := l.size
	for key, size := range sizes {
		total += size - l.loaded[key].size
	}
	if l.b.Overflows(total) {
		l.loaded = nil
	}
}

// Commit calls write, which writes one batch, and records the values that this evicts. Erasures wait
// for it, so that write cannot restore an erased value.
func (l *Load) Commit(ctx context.Context, write func() error) error {
	if err := l.evictions.Restoring.LockContext(ctx); err != nil {
		return err
	}
	defer l.evictions.Restoring.Unlock()
	view, err := l.openView(ctx)
	if err != nil {
		return err
	}
	defer view.Close()
	if l.first == nil {
		l.first = view
	}
	if l.loaded != nil {
		l.evictions.Cover(view.Revision())
	} else {
		l.evictions.Cover(l.base)
	}
	if err := write(); err != nil {
		return err
	}
	if err := l.settleEvictions(ctx); err != nil {
		return err
	}
	if l.b.Overflows(l.size) { // kept values can be larger than those of the pairs
		l.loaded = nil
	}
	l.coverBetweenBatches()
	return l.evictions.Detach(l.base, l.isLoaded) // a view for each batch would retain the whole input
}

// Wrote records a revision that the load has written.
func (l *Load) Wrote(key string, revision uint64, size int64) {
	l.note(key, loadedKey{revision: revision, size: size})
}

// Skip records that the load keeps a revision of a key instead of writing the key.
func (l *Load) Skip(key string, revision uint64) {
	if v := l.b.Engine.Newest(key); v != nil && v.Revision == revision {
		l.note(key, loadedKey{revision: revision, size: v.Bytes(), skipped: revision <= l.base})
	}
}

// IsAtRisk reports whether the load must write a key although it could keep its revision. If the keys
// of a load exceed the bucket, those that come last must remain. But a revision from before the load
// would be evicted ahead of all that the load has written.
func (l *Load) IsAtRisk(revision uint64) bool { return revision <= l.base && l.loaded == nil }

// Evicted returns the value of a key if it is on record as evicted, and otherwise nil.
func (l *Load) Evicted(key string) *engine.Version { return l.evictions.Of(key) }

// HasEvicted reports whether a revision of a key was evicted, up to now.
func (l *Load) HasEvicted(ctx context.Context, key string, revision uint64) (bool, error) {
	if err := l.settleEvictions(ctx); err != nil {
		return false, err
	}
	return l.evicted(key, revision) != nil, nil
}

// Finish calls write for each round in which keys must be written again. It passes these keys with
// their sizes, in the order of their revisions. See [Load.Restorable] for their values.
func (l *Load) Finish(write func(sizes iter.Seq2[string, int64]) error) error {
	byRevision := func(a, b string) int { return cmp.Compare(l.loaded[a].revision, l.loaded[b].revision) }
	return rewrite.Run(l.hasLostKeys, func(round rewrite.Round) error {
		return write(func(yield func(string, int64) bool) {
			for _, key := range slices.SortedFunc(maps.Keys(l.loaded), byRevision) {
				k := l.loaded[key]
				selected := round.Selects(rewrite.Key{Skipped: k.skipped, Evicted: l.Evicted(key) != nil})
				if selected && !yield(key, k.size) {
					return
				}
			}
		})
	})
}

// Restorable returns the version that a key has for the load, or nil if another writer has changed or
// removed the key. newest is the revision that the key has in the bucket: 0 if it is evicted.
func (l *Load) Restorable(key string) (_ *engine.Version, newest uint64) {
	revision := l.loaded[key].revision
	if v := l.evicted(key, revision); v != nil {
		return v, 0
	}
	if v := l.b.Engine.Newest(key); v != nil && v.Revision == revision {
		return v, revision
	}
	return nil, 0
}

// openView opens a view that retains the present values. It need not be a state of the cluster.
func (l *Load) openView(ctx context.Context) (*engine.View, error) {
	if l.isOnCluster() {
		if err := l.b.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	return l.b.Engine.View(ctx)
}

func (l *Load) isOnCluster() bool { return l.b.CatchUp != nil }

// coverBetweenBatches keeps recording the evictions of values from before the load, which other writers
// can cause. On a cluster it records none, because an eviction looks like an erasure there.
func (l *Load) coverBetweenBatches() {
	if l.isOnCluster() {
		l.evictions.Cover(0)
	} else {
		l.evictions.Cover(l.base)
	}
}

// settleEvictions learns what the batch has evicted on a cluster.
func (l *Load) settleEvictions(ctx context.Context) error {
	if !l.isOnCluster() {
		return nil
	}
	if err := l.b.CatchUp(ctx); err != nil {
		return err
	}
	l.evictions.Settle(l.b.Name)
	return nil
}

// evicted returns a revision of a key if it is on record as evicted, and otherwise nil.
func (l *Load) evicted(key string, revision uint64) *engine.Version {
	if v := l.evictions.Of(key); v != nil && v.Revision == revision {
		return v
	}
	return nil
}

// note records the revision that a key has for the load.
func (l *Load) note(key string, k loadedKey) {
	if l.loaded == nil {
		return
	}
	l.size += k.size - l.loaded[key].size
	l.loaded[strings.Clone(key)] = k // or it would keep all keys of its batch alive
}

// isLoaded reports whether v is the version that its key has for the load.
func (l *Load) isLoaded(v *engine.Version) bool {
	return l.loaded[v.Key].revision == v.Revision
}

// hasLostKeys reports whether a key of the load is evicted although they all fit.
func (l *Load) hasLostKeys() bool {
	for key, k := range l.loaded {
		if l.evicted(key, k.revision) != nil {
			return true
		}
	}
	return false
}
