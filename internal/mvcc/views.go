package mvcc

import (
	"math"
	"math/rand/v2"
)

// openViews is the registry of an engine's open views. It decides how long a dropped version stays
// linked. Engine.mu guards it.
//
// The views that see a dropped version were opened one after the other. One of them retains it,
// and hands it to another when it is closed. If that were always the oldest, closing n views in
// their order would move each version n times. So each view has a random priority, and the one with
// the highest retains the version: it moves about ln n times, in whatever order views are closed
// (BenchmarkCost, BenchmarkPutDuringListings).
//
// The views form a treap: a search tree by number in which a parent has a higher priority than its
// children. So the first view that a search finds has the highest priority.
type openViews struct {
	root       *View
	nextNumber uint64 // of the next view; the first has 1

	// Transactions use these to detect changes that have no revision.
	lastVanished      uint64 // the greatest revision that was dropped as the last one of its key
	firstAfterRemoval uint64 // the number of the first view after the last erasure or eviction
}

// viewLinks place a view in the treap of [openViews].
type viewLinks struct {
	earlier, later *View
	priority       uint32
}

// add numbers a view and registers it.
func (vs *openViews) add(v *View) {
	v.number = vs.nextNumber
	vs.nextNumber++
	v.links.priority = rand.Uint32()
	vs.root = joinViews(vs.root, v)
}

// remove unregisters a view, and reports whether it was registered.
func (vs *openViews) remove(v *View) bool {
	for link := &vs.root; *link != nil; {
		switch at := *link; {
		case at == v:
			*link = joinViews(v.links.earlier, v.links.later)
			v.links = viewLinks{}
			return true
		case v.number < at.number:
			link = &at.links.earlier
		default:
			link = &at.links.later
		}
	}
	return false
}

// joinViews joins two treaps, of which all views of the first were opened earlier.
func joinViews(first, second *View) *View {
	switch {
	case first == nil:
		return second
	case second == nil:
		return first
	case first.links.priority > second.links.priority:
		first.links.later = joinViews(first.links.later, second)
		return first
	default:
		second.links.earlier = joinViews(first, second.links.earlier)
		return second
	}
}

// all returns the open views in the order in which they were opened.
func (vs *openViews) all() []*View { return appendViews(nil, vs.root) }

func appendViews(list []*View, root *View) []*View {
	if root == nil {
		return list
	}
	list = appendViews(list, root.links.earlier)
	list = append(list, root)
	return appendViews(list, root.links.later)
}

// oldestChange returns the number of the oldest change to a tree that an open view may need.
func (vs *openViews) oldestChange(kind treeKind) uint64 {
	number := uint64(math.MaxUint64)
	for v := vs.root; v != nil; v = v.links.earlier {
		number = v.changeNumbers[kind]
	}
	return number
}

// retain hands a dropped version to an open view that sees it, and reports whether there is one.
func (vs *openViews) retain(x *Version) bool {
	for v := vs.root; v != nil; {
		switch {
		case v.sees(x):
			v.retained = append(v.retained, x)
			return true
		case v.revision < x.Revision: // it was opened before x was published
			v = v.links.later
		default: // it was opened after x was dropped
			v = v.links.earlier
		}
	}
	return false
}
