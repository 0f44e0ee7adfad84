package shred

import (
	"cmp"
	"slices"
	"sort"
)

// Revisions lists the revisions that shreds have removed, as sorted ranges that do not adjoin. It is
// immutable.
//
// Any other missing revision can have been a write of any key, so it makes proofs of the past fail.
// These are known to belong to keys that no rollback restores:
//
//	1 put a   2 put b   (3 purge a, shredded)   4 put b      revision 2 was the state of b until 4
//
// Forgetting a range makes no result wrong, so only the latest ones are kept.
type Revisions [][2]uint64

// maxRanges bounds Revisions to about 50 KB of a manifest.
const maxRanges = 2048

// With returns the union with more revisions, which can be in any order.
func (rs Revisions) With(revisions []uint64) Revisions {
	all := slices.Grow(slices.Clone(rs), len(revisions))
	for _, r := range revisions {
		all = append(all, [2]uint64{r, r})
	}
	slices.SortFunc(all, func(a, b [2]uint64) int { return cmp.Compare(a[0], b[0]) })
	var merged Revisions
	for _, r := range all {
		if last := len(merged) - 1; last >= 0 && r[0] <= merged[last][1]+1 {
			merged[last][1] = max(merged[last][1], r[1])
		} else {
			merged = append(merged, r)
		}
	}
	return slices.Clone(merged[max(0, len(merged)-maxRanges):])
}

// StartOf returns the first revision of the range that contains a revision, or 0.
func (rs Revisions) StartOf(revision uint64) uint64 {
	i := sort.Search(len(rs), func(i int) bool { return rs[i][1] >= revision })
	if i == len(rs) || rs[i][0] > revision {
		return 0
	}
	return rs[i][0]
}

// Contain reports whether all revisions from first to last are listed.
func (rs Revisions) Contain(first, last uint64) bool {
	start := rs.StartOf(last)
	return start > 0 && start <= first
}
