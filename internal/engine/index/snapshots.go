package index

import (
	"math"
	"math/rand/v2"
)

// openSnapshots is the registry of the open snapshots. It decides how long a dropped version stays
// linked. The lock guards it.
//
// The snapshots that see a dropped version were opened one after the other. One of them retains it,
// and hands it to another when it is closed. If that were always the oldest, closing n snapshots in
// their order would move each version n times. So each snapshot has a random priority, and the one with
// the highest retains the version: it moves about ln n times, in whatever order snapshots are closed
// (BenchmarkCost, BenchmarkPutDuringListings).
//
// The snapshots form a treap: a search tree by number in which a parent has a higher priority than its
// children. So the first snapshot that a search finds has the highest priority.
type openSnapshots struct {
	root       *Snapshot
	nextNumber uint64 // of the next snapshot; the first has 1
}

// snapshotLinks place a snapshot in the treap of [openSnapshots].
type snapshotLinks struct {
	earlier, later *Snapshot
	priority       uint32
}

// add numbers a snapshot and registers it.
func (o *openSnapshots) add(s *Snapshot) {
	s.number = o.nextNumber
	o.nextNumber++
	s.links.priority = rand.Uint32()
	o.root = joinSnapshots(o.root, s)
}

// remove unregisters a snapshot, and reports whether it was registered.
func (o *openSnapshots) remove(s *Snapshot) bool {
	for link := &o.root; *link != nil; {
		switch at := *link; {
		case at == s:
			*link = joinSnapshots(s.links.earlier, s.links.later)
			s.links = snapshotLinks{}
			return true
		case s.number < at.number:
			link = &at.links.earlier
		default:
			link = &at.links.later
		}
	}
	return false
}

// joinSnapshots joins two treaps, of which all snapshots of the first were opened earlier.
func joinSnapshots(first, second *Snapshot) *Snapshot {
	switch {
	case first == nil:
		return second
	case second == nil:
		return first
	case first.links.priority > second.links.priority:
		first.links.later = joinSnapshots(first.links.later, second)
		return first
	default:
		second.links.earlier = joinSnapshots(first, second.links.earlier)
		return second
	}
}

// all returns the open snapshots in the order in which they were opened.
func (o *openSnapshots) all() []*Snapshot { return appendSnapshots(nil, o.root) }

func appendSnapshots(list []*Snapshot, root *Snapshot) []*Snapshot {
	if root == nil {
		return list
	}
	list = appendSnapshots(list, root.links.earlier)
	list = append(list, root)
	return appendSnapshots(list, root.links.later)
}

// oldestChange returns the number of the oldest change to a tree that an open snapshot may need.
func (o *openSnapshots) oldestChange(kind treeKind) uint64 {
	number := uint64(math.MaxUint64)
	for s := o.root; s != nil; s = s.links.earlier {
		number = s.changeNumbers[kind]
	}
	return number
}

// retain hands a dropped version to an open snapshot that sees it, and reports whether there is one.
func (o *openSnapshots) retain(x *Version) bool {
	for s := o.root; s != nil; {
		switch {
		case s.sees(x):
			s.retained = append(s.retained, x)
			return true
		case s.revision < x.Revision: // it was opened before x was published
			s = s.links.later
		default: // it was opened after x was dropped
			s = s.links.earlier
		}
	}
	return false
}
