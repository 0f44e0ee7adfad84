package mvcc

import (
	"math"
	"slices"
	"sort"
)

// openViews is the registry of an engine's open views. It decides how long a dropped version stays
// linked. Engine.mu guards it.
type openViews struct {
	engine     *Engine
	open       []*View // in the order in which they were opened
	nextNumber uint64  // of the next view; the first has 1

	// Transactions use these to detect changes that have no revision.
	lastVanished      uint64 // the greatest revision that was dropped as the last one of its key
	firstAfterRemoval uint64 // the number of the first view after the last Erase or PurgeDeletes
}

func (vs *openViews) init(e *Engine) {
	vs.engine = e
	vs.nextNumber = 1
}

// add numbers a view and registers it.
func (vs *openViews) add(v *View) {
	v.number = vs.nextNumber
	vs.nextNumber++
	vs.open = append(vs.open, v)
}

// remove unregisters a view, and reports whether it was registered.
func (vs *openViews) remove(v *View) bool {
	i := sort.Search(len(vs.open), func(i int) bool { return vs.open[i].number >= v.number })
	if i == len(vs.open) || vs.open[i] != v {
		return false
	}
	vs.open = slices.Delete(vs.open, i, i+1)
	return true
}

// oldestChange returns the number of the oldest change to a tree that an open view may need.
func (vs *openViews) oldestChange(kind treeKind) uint64 {
	if len(vs.open) == 0 {
		return math.MaxUint64
	}
	return vs.open[0].changeNumbers[kind]
}

// retain hands a dropped version to an open view that sees it, and reports whether there is one.
func (vs *openViews) retain(x *Version) bool {
	// The first view opened after x was published sees it, unless it was opened after x was
	// dropped. In that case no later view sees it either.
	i := sort.Search(len(vs.open), func(i int) bool { return vs.open[i].revision >= x.Revision })
	if i == len(vs.open) || !vs.open[i].sees(x) {
		return false
	}
	vs.open[i].retained = append(vs.open[i].retained, x)
	return true
}
