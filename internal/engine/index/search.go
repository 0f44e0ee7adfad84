package index

import (
	"iter"

	"github.com/revkv/kv/internal/base/subject"
)

const (
	// sparseMarkers is how many keys there must be for each deleted one, so that reading the B-tree
	// of the deleted keys is cheaper than reading the hash table.
	sparseMarkers = 16

	// maxTableScans is how many searches read the hash table before one builds the B-trees. These
	// take longer to build than one scan, and keep their memory (TestRareSearchesBuildNoTree).
	maxTableScans = 2

	// fewRevisions is how many revisions are read in about a millisecond.
	fewRevisions = 1024
)

// Search chooses the cheapest way to find the keys that match a pattern and have a version up to a
// revision, or only the deleted ones among them (BenchmarkCost). It returns versions whose keys
// include these, or else nil and the trees for [Snapshot.Walk]. The lock is held during the call,
// but the iteration does not need it.
func (x *Index) Search(p subject.Pattern, last uint64, deleted bool) (iter.Seq[*Version], Trees) {
	allKeys := p == subject.All
	switch {
	case deleted && x.counts.Markers*sparseMarkers < x.counts.Keys:
		return nil, MarkerTree
	case last < x.Published() && x.hasFewUpTo(last, allKeys):
		return x.Between(x.keptAfter, last), 0
	case allKeys:
		return x.All(), 0
	case !x.hasTree() && x.tableScans < maxTableScans:
		x.tableScans++
		return x.All(), 0
	}
	return nil, ValueTree | MarkerTree
}

// hasFewUpTo reports whether the versions up to a revision are few. For a search of all keys it is
// enough that they do not outnumber the keys.
func (x *Index) hasFewUpTo(last uint64, allKeys bool) bool {
	var first uint64
	if oldest := x.Oldest(); oldest != nil {
		first = oldest.Revision
	}
	if last < first+fewRevisions {
		return true
	}
	return allKeys && x.counts.Values-x.CountAfter(last) <= x.counts.Keys
}

// hasTree reports whether the B-tree of the values has been built.
func (x *Index) hasTree() bool { return x.ordered[valueTree].current != nil }
