package mvcc

import (
	"sync/atomic"

	"github.com/revkv/kv/store"
)

// Counts describe the versions that are kept.
type Counts struct {
	Keys    int
	Markers int   // keys whose newest version is a marker
	Values  int   // versions, markers included
	Bytes   int64 // of their keys and values
}

// The index holds the revision logs of all keys, and finds versions in three ways: in key order,
// by key, and by revision. Readers take no lock. Engine.mu serializes writers, and guards the
// fields that are not safe for concurrent use.
type index struct {
	keys      keys      // the revision logs in key order
	table     table     // from a key to its newest version
	revisions revisions // from a revision to its version

	published atomic.Uint64 // the newest revision that readers see
	flags     atomic.Uint32 // the union of the flags of all versions that were ever added
	drops     seqlock       // held while versions are dropped, if hasHistory

	counts     Counts
	depth      int    // how many versions a key keeps
	hasHistory bool   // a key can have several kept versions
	keptAfter  uint64 // all kept versions have a greater revision
}

func (x *index) init() { x.revisions.index = &x.table }

// clear removes all versions.
func (x *index) clear() {
	for i := range x.table.shards {
		x.table.shards[i].Store(nil)
	}
	x.revisions.blocks.Store(nil)
	x.keys[valued].forget()
	x.keys[marked].forget()
}

// setDepth sets the depth. No key has more kept versions.
func (x *index) setDepth(depth int) {
	x.depth = depth
	x.hasHistory = depth > 1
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
		// A concurrent commit may have unlinked the version that at looked for. Then retry.
		if x.published.Load() == published && x.table.load(hash, key) == newest {
			return nil
		}
	}
}

// oldest returns the kept version with the smallest revision, or nil.
func (x *index) oldest() *Version {
	x.keptAfter = x.revisions.skipDropped(x.keptAfter)
	for {
		v := x.revisions.next(x.keptAfter, x.published.Load())
		if v == nil || v.isKept() {
			return v
		}
		x.keptAfter = v.Revision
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
	v.push(previous)
	x.setNewest(hash, previous, v)
	x.revisions.add(v.Revision, hash)
}

// beginDrops and endDrops enclose drops that a reader of a history must see all or none of.
func (x *index) beginDrops() {
	if x.hasHistory {
		x.drops.begin()
	}
}

func (x *index) endDrops() {
	if x.hasHistory {
		x.drops.end()
	}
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
		x.moveKey(v.Key, treeOf(v), absent)
	}
	v.dropped.Store(firstView)
	x.revisions.drop(v.Revision)
}

// unlink removes a dropped version from its revision log.
func (x *index) unlink(v *Version) {
	if v.ring == nil { // revert has unlinked it
		return
	}
	x.revisions.remove(v.Revision)
	older, newer := v.older.Load(), v.ring
	if newer.Revision <= v.Revision { // v is the newest of its key
		if older != nil {
			older.ring = v.ring
			older.kept = 0
		}
		x.setNewest(hashOf(v.Key), v, older)
		return
	}
	newer.older.Store(older)
	switch {
	case older != nil:
		older.ring = newer
	case newer.ring == v: // newer is the newest, and now the only one
		newer.ring = newer
	default:
		v.log.newest.Load().ring = newer
	}
	v.ring = nil // a reader that holds v must not keep newer versions alive
}

// revert makes the newest kept version of a key take the place of lost, which was the newest and
// has just been dropped. The versions in between are unlinked even if a view retains them.
func (x *index) revert(lost *Version) {
	newest := x.newest(lost.Key)
	for !newest.isKept() {
		x.unlink(newest)
		newest.ring = nil // the view that retains it calls unlink again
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

// setNewest replaces the newest version of a key. Old is nil for a new key, and newest is nil if
// the key has no version left.
func (x *index) setNewest(hash uint32, old, newest *Version) {
	v := newest
	if newest != nil {
		x.table.store(hash, newest)
	} else {
		v = old
		x.table.remove(hash, old.Key)
	}
	v.log.newest.Store(newest)
	from, to := absent, absent
	if old.isKept() {
		from = treeOf(old)
	}
	if newest.isKept() {
		to = treeOf(newest)
	}
	if from != to {
		x.moveKey(v.Key, from, to)
	}
}

// moveKey logs that a key has left a tree or entered one.
func (x *index) moveKey(key string, from, to int) {
	for _, i := range [...]int{from, to} {
		if i != absent {
			x.keys[i].log(key, max(x.table.count, 1024))
		}
	}
}

// A cursor is a position in the hash table, for calls that change many keys in batches. The zero
// cursor is the beginning.
type cursor struct {
	part  int    // index of the shard
	shard *shard // that shard when slot was set
	slot  int
}

// done reports whether the cursor is at the end.
func (c *cursor) done() bool { return c.part == len(table{}.shards) }

// visit calls f with the newest version of each key from a cursor on, until f has enough or a batch
// is complete. Keys that are added between two calls may be left out. One call visits all keys of a
// small index.
func (x *index) visit(c *cursor, f func(newest *Version) (enough bool)) {
	for visited := 0; !c.done(); c.part++ {
		if p := x.table.shards[c.part].Load(); p != c.shard { // the next shard, or it was rebuilt
			c.shard, c.slot = p, 0
		}
		for c.shard != nil && c.slot < len(c.shard.slots) {
			if visited == 8*maxBatch {
				return
			}
			v := c.shard.slots[c.slot].newest.Load()
			c.slot++
			visited++
			if v != tombstone && v.isKept() && f(v) {
				return
			}
		}
	}
	c.shard = nil
}
