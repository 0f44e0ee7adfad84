package engine

import "iter"

// stateAt returns the version that a key had at a revision, or nil, given its versions from the
// newest to the oldest. Every read of the past uses this rule:
//
//   - A value that has expired counts as never written.
//   - A marker deletes its key, even if it has expired.
//
// For example, if the versions in brackets have expired but are not dropped yet:
//
//	1 put a   [2 put a]      3 put a      at revision 2, a had the value of revision 1
//	1 put a   [2 delete a]   3 put a      at revision 2, a had no value
//
// Once revision 2 is dropped, the two histories look the same. The argument deletions tells them
// apart, and the result is not ok if a dropped marker may have deleted the value that was found.
func (v *View) stateAt(versions iter.Seq[*Version], revision uint64, deletions *deletions) (state *Version, ok bool) {
	var newest *Version
	deleted := false
	for x := range versions {
		if newest == nil {
			newest = x
		}
		if x.Revision > revision {
			continue
		}
		if !isValue(x) {
			return x, true
		}
		deleted = deleted || x != newest && deletions.mayEnd(x, revision)
		if v.expired(x) {
			revision = x.Revision - 1
			continue
		}
		if deleted {
			return nil, false
		}
		return x, true
	}
	return nil, true
}

// upTo is stateAt for a key of the view, given its newest version there.
func (v *View) upTo(newest *Version, revision uint64, deletions *deletions) (state *Version, ok bool) {
	return v.stateAt(v.versionsFrom(newest), revision, deletions)
}

// versionsFrom yields a version of the view, which can be nil, and then the older ones of its key.
// They include expired versions.
func (v *View) versionsFrom(newest *Version) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for x := newest; x != nil; x = v.snapshot.At(x.Older(), x.Revision) {
			if !yield(x) {
				return
			}
		}
	}
}
