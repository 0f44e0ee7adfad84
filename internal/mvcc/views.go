package mvcc

import (
	"slices"
	"sort"
)

// openViews is the registry of an engine's open views. It decides how long a dropped version stays
// linked. Engine.mu guards it.
type openViews struct {
	open       []*View // in the order in which they were opened
	nextNumber uint64  // of the next view; the first has 1

	// Transactions use these to detect changes that have no revision.
	lastVanished      uint64 // the greatest revision that was dropped as the last one of its key
	firstAfterRemoval uint64 // the number of the first view after the last Erase or PurgeDeletes
}

// add numbers a view and registers it.
func (vs *openViews) add(v *View) {
	v.number = vs.nextNumber
	vs.nextNumber++
	vs.open = append(vs.open, v)
}

// remove unregisters a view.
func (vs *openViews) remove(v *View) {
	i := slices.Index(vs.open, v)
	vs.open = slices.Delete(vs.open, i, i+1)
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
