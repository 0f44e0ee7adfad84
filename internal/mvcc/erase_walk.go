package mvcc

import (
	"context"
	"slices"

	"github.com/revkv/kv/internal/subject"
)

// A keyWalk finds the keys that an erasure may concern, in batches. It can find other keys too. If
// there are few, one batch has them all, so a small erasure is atomic.
type keyWalk interface {
	// prepare does the work for the next visit that needs no lock.
	prepare(ctx context.Context) error
	// visit calls f once with the newest version of each of the next keys, until f has enough or a
	// batch is complete. The versions are kept. Engine.mu is held.
	visit(f func(newest *Version) (enough bool))
	// done reports whether all keys were visited.
	done() bool
}

// sparseMarkers is how many keys there must be for each deleted one, so that reading the B-tree of
// the deleted keys is cheaper than reading the hash table.
const sparseMarkers = 16

// chooseWalk returns the walk that passes the fewest other keys (BenchmarkCost).
func (x *erasure) chooseWalk(ctx context.Context) (keyWalk, error) {
	e := x.engine
	index := &e.index
	if x.pattern.Exact {
		return &listWalk{index: index, keys: []string{x.pattern.Prefix}}, nil
	}
	if err := e.mu.LockContext(ctx); err != nil {
		return nil, err
	}
	defer e.mu.Unlock()
	if e.readOnly != nil {
		return nil, e.readOnly
	}
	keys := Range{Pattern: x.pattern}
	if x.deleted && index.counts.Markers*sparseMarkers < index.counts.Keys {
		return &treeWalk{listWalk: listWalk{index: index}, engine: e, left: keys, trees: onlyMarkers}, nil
	}
	allKeys := x.pattern == subject.All
	if x.last < index.published.Load() {
		fewRevisions := x.last < revisionOf(index.oldest())+maxBatch
		if fewRevisions || allKeys {
			return &revisionWalk{index: index, after: min(index.keptAfter, x.last), last: x.last}, nil
		}
	}
	if allKeys {
		return &tableWalk{index: index}, nil
	}
	return &treeWalk{listWalk: listWalk{index: index}, engine: e, left: keys, trees: bothTrees}, nil
}

// A tableWalk visits all keys.
type tableWalk struct {
	index *index
	cursor
}

func (w *tableWalk) prepare(context.Context) error { return nil }

func (w *tableWalk) visit(f func(*Version) bool) { w.index.visit(&w.cursor, f) }

// A revisionWalk visits the keys that have a version up to a published revision.
type revisionWalk struct {
	index       *index
	after, last uint64 // the revisions that are left
	finished    bool
}

func (w *revisionWalk) prepare(context.Context) error { return nil }

func (w *revisionWalk) done() bool { return w.finished }

func (w *revisionWalk) visit(f func(*Version) bool) {
	for range maxVisitedSlots {
		v := w.index.revisions.next(w.after, w.last)
		if v == nil {
			w.finished = true
			return
		}
		w.after = v.Revision
		if !v.isKept() {
			continue
		}
		if newest := v.log.newest.Load(); v == newest.oldestKept() && f(newest) {
			return
		}
	}
}

// A listWalk visits given keys, which need not exist.
type listWalk struct {
	index *index
	keys  []string // that are left
}

func (w *listWalk) prepare(context.Context) error { return nil }

func (w *listWalk) done() bool { return len(w.keys) == 0 }

func (w *listWalk) visit(f func(*Version) bool) {
	for len(w.keys) > 0 {
		newest := w.index.newest(w.keys[0])
		w.keys = w.keys[1:]
		if newest.isKept() && f(newest) {
			return
		}
	}
}

// A treeWalk visits the keys of a range. It reads each batch from a view of its own, which is
// closed before the batch is erased and so retains nothing.
type treeWalk struct {
	listWalk // the batch
	engine   *Engine
	left     Range      // the keys after the batch
	trees    []treeKind // that hold the keys
	isLast   bool       // no keys follow the batch
	caughtUp bool       // addWrittenKeys was called
	revision uint64     // of the view of the batch
}

func (w *treeWalk) done() bool { return w.isLast && w.listWalk.done() }

func (w *treeWalk) prepare(ctx context.Context) error {
	if !w.listWalk.done() {
		return nil
	}
	if err := w.engine.AwaitLargeCommit(ctx); err != nil {
		return err
	}
	view, err := w.engine.View(ctx)
	if err != nil {
		return err
	}
	if err := view.prepareTrees(ctx, w.trees); err != nil {
		return err
	}
	defer view.Close()
	w.revision = view.revision
	w.keys = nil
	for _, kind := range w.trees { // in one view, because a key can move between the trees
		if !w.readTree(view, kind) {
			return w.engine.Err()
		}
	}
	slices.Sort(w.keys)
	w.isLast = len(w.keys) < maxBatch
	if !w.isLast {
		w.keys = w.keys[:maxBatch]
		w.left.After = w.keys[maxBatch-1]
	}
	return nil
}

// readTree adds the first maxBatch keys that are left in a tree. It fails if the engine is closed.
func (w *treeWalk) readTree(view *View, kind treeKind) (ok bool) {
	t := view.acquireTree(kind)
	if t == nil {
		return false
	}
	defer t.release()
	end := len(w.keys) + maxBatch
	w.left.walk(t.tree, func(it item) bool {
		w.keys = append(w.keys, it.key)
		return len(w.keys) < end
	})
	return true
}

func (w *treeWalk) visit(f func(*Version) bool) {
	if w.isLast && !w.caughtUp {
		w.caughtUp = true // only once, or writers could keep the walk from ending
		w.addWrittenKeys()
	}
	w.listWalk.visit(f)
}

// addWrittenKeys adds the keys that were written since the view was opened, unless they are too
// many. Without them an erasure could drop a new version of one key, and miss an older one of a new
// key.
func (w *treeWalk) addWrittenKeys() {
	revisions, published := &w.index.revisions, w.index.published.Load()
	if published == w.revision || published-w.revision > maxVisitedSlots {
		return
	}
	for v := revisions.next(w.revision, published); v != nil; v = revisions.next(v.Revision, published) {
		if w.left.Pattern.Match(v.Key) && slices.Contains(w.trees, treeOf(v)) {
			w.keys = append(w.keys, v.Key)
		}
	}
	slices.Sort(w.keys)
	w.keys = slices.Compact(w.keys)
}
