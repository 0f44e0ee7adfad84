package mvcc

import (
	"sync/atomic"

	"github.com/revkv/kv/store"
)

// Counts describe the kept versions.
type Counts struct {
	Keys    int   // with at least one version
	Markers int   // keys whose newest version is a marker
	Values  int   // versions, markers included
	Bytes   int64 // of their keys and values
}

// The index holds the revision logs of all keys, and finds versions in three ways: in key order,
// by key, and by revision. Readers take no lock. Engine.mu serializes writers, and guards the
// fields that are not safe for concurrent use.
type index struct {
	table     hashTable     // from a key to its newest version
	revisions revisionIndex // from a revision to its version

	flags     atomic.Uint32 // the union of the flags of all versions that were ever added
	removing  seqlock       // held while a key is removed without a revision
	evictions seqlock       // held from the removals of a change until its writes are published
	drops     seqlock       // held while versions are dropped, if Config.hasHistory
	published atomic.Uint64 // the newest revision that readers see

	// Readers without a lock load none of the rest, which writes change.
	ordered [treeKinds]orderedKeys // the revision logs in key order

	lastCreated int64 // the greatest Version.Created; next to counts (BenchmarkSmall)
	counts      Counts
	depth       int    // how many versions a key keeps
	keptAfter   uint64 // all kept versions have a greater revision

	spareLogs    []revisionLog // see newLog
	erasureScans int           // see maxErasureScans
}

func (x *index) init() { x.revisions.table = &x.table }

// clear removes all versions.
func (x *index) clear() {
	x.table.clear()
	x.revisions.clear()
	x.spareLogs = nil // their array would keep old versions alive
	for kind := range x.ordered {
		x.ordered[kind].reset()
	}
}

// newest returns the newest linked version of a key, or nil. It may be dropped or unpublished.
func (x *index) newest(key string) *Version { return x.table.load(hashOf(key), key) }

// visible returns the newest published version of a key, or nil if none is kept.
func (x *index) visible(key string) *Version { return x.visibleHashed(hashOf(key), key) }

// visibleHashed is visible for a key whose hash is known.
func (x *index) visibleHashed(hash uint32, key string) *Version {
	for {
		newest := x.table.load(hash, key)
		published := x.published.Load()
		if v := newest.at(published); v.isKept() {
			return v
		}
		// A concurrent commit may have unlinked the version that at looked for, or evicted the key for
		// a write that is not visible yet. Then retry.
		x.evictions.await()
		if x.published.Load() == published && x.table.load(hash, key) == newest {
			return nil
		}
	}
}

// oldest returns the kept version with the smallest revision, or nil.
func (x *index) oldest() *Version {
	for {
		v := x.revisions.next(x.keptAfter, x.published.Load())
		if v == nil {
			return nil
		}
		if v.isKept() {
			x.keptAfter = v.Revision - 1
			return v
		}
		x.keptAfter = x.revisions.skipDropped(v.Revision)
	}
}

// link adds v to the revision log of its key, whose newest version is previous or nil.
func (x *index) link(hash uint32, v, previous *Version) {
	if !previous.isKept() {
		x.counts.Keys++
	} else if previous.Op != store.Put {
		x.counts.Markers--
	}
	if v.Op != store.Put {
		x.counts.Markers++
	}
	x.counts.Values++
	x.counts.Bytes += v.bytes()
	if previous != nil {
		previous.log.push(v)
	} else {
		x.newLog().push(v)
	}
	x.setNewest(hash, previous, v)
	x.revisions.add(v.Revision, hash)
}

// logsPerAllocation fill a cache line. More would waste memory if few of their keys remain.
const logsPerAllocation = 8

// newLog returns an empty revision log (BenchmarkCreate).
func (x *index) newLog() *revisionLog {
	if len(x.spareLogs) == 0 {
		x.spareLogs = make([]revisionLog, logsPerAllocation)
	}
	log := &x.spareLogs[0]
	x.spareLogs = x.spareLogs[1:]
	return log
}

// drop hides v from new readers, and from views with a number from firstView on. It stays linked.
func (x *index) drop(v, newest *Version, firstView uint64) {
	newest.kept--
	if newest.kept == 0 {
		x.counts.Keys--
		if newest.Op != store.Put {
			x.counts.Markers--
		}
	}
	x.counts.Values--
	x.counts.Bytes -= v.bytes()
	if v == newest {
		x.noteChange(treeOf(v), v.Key)
	}
	v.dropped.Store(firstView)
	if v.Revision == x.keptAfter+1 {
		x.keptAfter++
	}
}

// release unlinks a version that views have retained.
func (x *index) release(v *Version) {
	if v.ring == nil { // revert has released it
		return
	}
	x.revisions.release(v.Revision)
	x.unlink(v)
}

// unlink removes a dropped version from the index.
func (x *index) unlink(v *Version) {
	hash := x.revisions.remove(v.Revision)
	if wasNewest := v.log.unlink(v); wasNewest {
		x.setNewest(hash, v, v.older.Load())
	}
}

// revert makes the newest kept version of a key take the place of lost, which was the newest and
// has just been dropped. The versions in between are unlinked even if a view retains them.
func (x *index) revert(lost *Version) {
	newest := x.newest(lost.Key)
	for !newest.isKept() {
		x.release(newest)
		newest.ring = nil // the view that retains it calls release again
		newest = x.newest(lost.Key)
	}
	newest.kept = lost.kept
	if lost.Op != store.Put {
		x.counts.Markers--
	}
	if newest.Op != store.Put {
		x.counts.Markers++
	}
}

// setNewest updates the hash table and the trees for a new head of a revision log. Old is nil for a
// new key, and newest is nil if the key has no version left.
func (x *index) setNewest(hash uint32, old, newest *Version) {
	if newest == nil {
		x.table.remove(hash, old) // old was dropped, so the key has left its tree
		for kind := range x.ordered {
			x.ordered[kind].limitChanges(x.maxChanges())
		}
		return
	}
	if old == nil {
		x.table.insert(hash, newest)
	} else {
		x.table.replace(hash, old, newest)
	}
	from, to := noTree, noTree
	if old.isKept() {
		from = treeOf(old)
	}
	if newest.isKept() {
		to = treeOf(newest)
	}
	if from != to {
		x.noteChange(from, newest.Key)
		x.noteChange(to, newest.Key)
	}
}

// noteChange records that a key has entered or left a tree.
func (x *index) noteChange(kind treeKind, key string) {
	if kind != noTree {
		x.ordered[kind].noteChange(key, x.maxChanges())
	}
}

// maxChanges returns by how many changes a tree may lag.
func (x *index) maxChanges() int { return max(x.table.count, maxBatch) }
