package mvcc

import (
	"context"
	"slices"

	"github.com/revkv/kv/internal/subject"
)

// A keyWalk finds the keys that an erasure may concern, in batches. It can find other keys too. If
// there are few, one batch has them all, so a small erasure is atomic.
type keyWalk interface {
	// visit calls f once with the newest version of each of the next keys, until f has enough or a
	// batch is complete. The versions are kept. Engine.mu is held.
	visit(f func(newest *Version) (enough bool))
	// done reports whether all keys were visited.
	done() bool
}

// sparseMarkers is how many keys there must be for each deleted one, so that reading the B-tree of
// the deleted keys is cheaper than reading the hash table.
const sparseMarkers = 16

// maxErasureScans is how many erasures read the hash table before one builds the B-trees. These
// take longer to build than one scan, and keep their memory.
const maxErasureScans = 2

// chooseWalk returns the walk that passes the fewest other keys (BenchmarkCost).
func (e *Engine) chooseWalk(ctx context.Context, x *erasure) (keyWalk, error) {
	if x.pattern.Exact {
		return &listWalk{index: &e.index, keys: []string{x.pattern.Prefix}}, nil
	}
	if err := e.mu.LockContext(ctx); err != nil {
		return nil, err
	}
	walk, trees := e.chooseSource(x)
	e.mu.Unlock()
	if walk != nil {
		return walk, nil
	}
	return e.newTreeWalk(ctx, x.pattern, trees)
}

// chooseSource returns either a walk, or the trees that one is to read. Engine.mu is held.
func (e *Engine) chooseSource(x *erasure) (keyWalk, []treeKind) {
	index := &e.index
	if e.readOnly != nil { // the first batch fails
		return &tableWalk{index: index}, nil
	}
	if x.deleted && index.counts.Markers*sparseMarkers < index.counts.Keys {
		return nil, onlyMarkers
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
	if index.ordered[valueTree].current == nil && index.erasureScans < maxErasureScans {
		index.erasureScans++
		return &tableWalk{index: index}, nil
	}
	return nil, bothTrees
}

// A tableWalk visits all keys.
type tableWalk struct {
	index *index
	cursor
}

func (w *tableWalk) visit(f func(*Version) bool) { w.index.visit(&w.cursor, f) }

// A revisionWalk visits the keys that have a version up to a published revision.
type revisionWalk struct {
	index       *index
	after, last uint64 // the revisions that are left
	finished    bool
}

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

func (w *listWalk) done() bool { return len(w.keys) == 0 }

func (w *listWalk) visit(f func(*Version) bool) {
	for range min(len(w.keys), maxVisitedSlots) {
		newest := w.index.newest(w.keys[0])
		w.keys = w.keys[1:]
		if newest.isKept() && f(newest) {
			return
		}
	}
}

// A treeWalk visits the keys that matched a pattern when it began, so writers cannot keep it from
// ending.
type treeWalk struct {
	listWalk
	pattern  subject.Pattern
	trees    []treeKind // that hold the keys
	revision uint64     // at which the keys were read
	begun    bool       // visit was called
}

// newTreeWalk reads the keys from a view, which it closes so that no erased version is retained.
func (e *Engine) newTreeWalk(ctx context.Context, p subject.Pattern, trees []treeKind) (keyWalk, error) {
	if err := e.AwaitLargeCommit(ctx); err != nil {
		return nil, err
	}
	view, err := e.View(ctx)
	if err != nil {
		return nil, err
	}
	if err := view.prepareTrees(ctx, trees); err != nil {
		return nil, err
	}
	defer view.Close()
	w := &treeWalk{listWalk: listWalk{index: &e.index}, pattern: p, trees: trees, revision: view.revision}
	for _, kind := range trees { // in one view, because a key can move between the trees
		if !w.readTree(ctx, view, kind) {
			return nil, e.Err()
		}
	}
	return w, ctx.Err()
}

// readTree adds the matching keys of a tree, until ctx is done. It fails if the engine is closed.
func (w *treeWalk) readTree(ctx context.Context, view *View, kind treeKind) (ok bool) {
	t := view.acquireTree(kind)
	if t == nil {
		return false
	}
	defer t.release()
	keys := Range{Pattern: w.pattern}
	keys.walk(t.tree, func(it item) bool {
		w.keys = append(w.keys, it.key)
		return ctx.Err() == nil
	})
	return true
}

func (w *treeWalk) done() bool { return w.begun && w.listWalk.done() }

func (w *treeWalk) visit(f func(*Version) bool) {
	if !w.begun && len(w.keys) < maxBatch {
		w.addWrittenKeys()
	}
	w.begun = true
	w.listWalk.visit(f)
}

// addWrittenKeys adds the keys that were written since the view was opened, unless they are too
// many. Without them a small erasure would not be atomic: it could drop a new version of one key,
// and miss an older one of a new key.
func (w *treeWalk) addWrittenKeys() {
	revisions, published := &w.index.revisions, w.index.published.Load()
	if published == w.revision || published-w.revision > maxVisitedSlots {
		return
	}
	for v := revisions.next(w.revision, published); v != nil; v = revisions.next(v.Revision, published) {
		if w.pattern.Match(v.Key) && slices.Contains(w.trees, treeOf(v)) {
			w.keys = append(w.keys, v.Key)
		}
	}
	slices.Sort(w.keys)
	w.keys = slices.Compact(w.keys)
}
