package mvcc

import (
	"iter"
	"slices"

	"github.com/revkv/kv/internal/rule"
)

// A change is what one append does to the log, and then to the index. Commits, erasures, eviction,
// expiry and followed logs plan one, and [Engine.apply] carries it out. Planning only reads the
// index, so a change that fails leaves nothing to undo.
//
// A version that the change adds is planned. Version.older and Version.kept of a planned version
// describe its key as it is after that write, so later writes are planned on top of earlier ones:
//
//	depth 2     planned        linked
//	color:      9 -> 8   ->    6 -> 2        dropped: 2, 6
type change struct {
	added   []addition // in ascending order of revision
	dropped []*Version // linked or planned; oldest first within each key
	lost    []*Version // see separateLost
	effects

	byKey   map[string]*Version // the last version of each key among the first indexed additions
	indexed int
}

// effects are the fields of a change besides its versions.
type effects struct {
	growth      int64  // of Counts.Bytes
	newest      uint64 // the published revision afterwards, if that is more than the last added one
	removedAt   uint64 // followers up to here may not know of the removals; at least the published one
	floor       uint64 // positions below this become invalid, besides those that miss a removal
	evictedUpTo uint64 // all versions up to this revision are dropped: see evict.go

	incomplete bool // it lacks revisions or values, so a watcher that must not skip any stops
	overwrites bool // an added version may follow another of its key
	removes    bool // a version is dropped other than by trimming, so a key may lose its newest
	announced  bool // followers learn of the removals in another way: see removal.go
	deferred   bool // the next opening would make the same change, so it needs no append of its own
	burst      bool // the positions that it invalidates are saved provisionally: see burst.go
}

// An addition is a planned version with what the log and the watchers need besides.
type addition struct {
	*Version
	value    []byte // belongs to the writer
	previous uint64 // the revision of the key that it succeeds, or 0
	hash     uint32 // of the key
}

// reset empties the change, and keeps its memory if that is small.
func (c *change) reset() {
	reuse(&c.added)
	reuse(&c.dropped)
	if c.removes {
		reuse(&c.lost)
	}
	c.effects = effects{}
	if c.added == nil { // the map is as large as the array was
		c.byKey = nil
	} else if c.indexed > 0 {
		clear(c.byKey)
	}
	c.indexed = 0
}

// isPlanned reports whether v is not linked yet.
func (v *Version) isPlanned() bool { return v.log == nil }

// last returns the last version that the change adds to a key, or nil.
func (c *change) last(key string) *Version {
	if len(c.added) <= fewKeys {
		for i := len(c.added) - 1; i >= 0; i-- {
			if v := c.added[i].Version; v.Key == key {
				return v
			}
		}
		return nil
	}
	if c.byKey == nil {
		c.byKey = make(map[string]*Version, cap(c.added))
	}
	for ; c.indexed < len(c.added); c.indexed++ {
		v := c.added[c.indexed].Version
		c.byKey[v.Key] = v
	}
	return c.byKey[key]
}

// lastOverwrite returns the last version that the change adds to the key of v, or nil. If it adds
// only new keys, the result is nil without a read of that key, which is a cache miss (BenchmarkEvict).
func (c *change) lastOverwrite(v *Version) *Version {
	if !c.overwrites {
		return nil
	}
	return c.last(v.Key)
}

// head returns the newest version of a key in the change or else in the index, or nil. It may be
// dropped.
func (c *change) head(x *index, hash uint32, key string) *Version {
	if v := c.last(key); v != nil {
		return v
	}
	return x.table.load(hash, key)
}

// exists reports whether a key exists after the change, given its head.
func (c *change) exists(head *Version) bool { return head.isKept() && head.Revision > c.evictedUpTo }

// history yields the versions of a key that are kept after the change, newest first, given its
// head.
func (c *change) history(head *Version) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for v := range head.keptVersions() {
			if v.Revision <= c.evictedUpTo || !yield(v) {
				return
			}
		}
	}
}

// keeps reports whether v, a linked or planned version, is kept after the change.
func (c *change) keeps(v *Version) bool {
	if !c.exists(v) {
		return false
	}
	last := c.lastOverwrite(v)
	if last == nil {
		return true
	}
	for x := range c.history(last) {
		if x == v {
			return true
		}
	}
	return false
}

// add adds a version after the head of its key, and drops the versions that it trims. The caller
// completes the addition in place, which is faster than copying one (BenchmarkWatch).
func (c *change) add(v, head *Version, depth int) *addition {
	if head != nil {
		v.older.Store(head) // first, because an atomic store waits for all earlier ones
		c.overwrites = true
	}
	older := 0
	if head.isKept() {
		older = int(head.kept)
	}
	trimmed := rule.Trimmed(depth, v.Op, older)
	c.dropOldest(head, trimmed)
	v.kept = uint8(older - trimmed + 1)
	c.growth += v.bytes()
	if len(c.added) == cap(c.added) {
		c.added = slices.Grow(c.added, 1)
	}
	c.added = c.added[:len(c.added)+1] // already zero: reset and rollBack clear it
	a := &c.added[len(c.added)-1]
	a.Version = v
	return a
}

// dropOldest drops the n oldest kept versions of a key, given its head. For a linked head that does
// not depend on the length of the history (BenchmarkPut).
func (c *change) dropOldest(head *Version, n int) {
	if n == 0 {
		return
	}
	if head.isPlanned() {
		var buffer [fewKeys]*Version
		versions := slices.AppendSeq(buffer[:0], head.keptVersions())
		for _, v := range slices.Backward(versions[len(versions)-n:]) {
			c.drop(v)
		}
		return
	}
	for v := head.oldestKept(); n > 0; v = v.ring {
		if v.isKept() {
			c.drop(v)
			n--
		}
	}
}

// drop drops a version, unless it is evicted already.
func (c *change) drop(v *Version) {
	if v.Revision > c.evictedUpTo {
		c.dropped = append(c.dropped, v)
		c.growth -= v.bytes()
	}
}

// A savepoint is a state to which a change can return.
type savepoint struct {
	added, dropped int
	growth         int64
}

func (c *change) savepoint() savepoint { return savepoint{len(c.added), len(c.dropped), c.growth} }

// keptSince returns the bytes of the versions that were added since a savepoint, and not trimmed.
func (c *change) keptSince(from savepoint) (size int64) {
	added := c.added[from.added:]
	for i := range added {
		size += added[i].bytes()
	}
	for _, v := range c.dropped[from.dropped:] {
		if v.Revision >= added[0].Revision {
			size -= v.bytes()
		}
	}
	return size
}

// rollBack undoes the calls of add since a savepoint.
func (c *change) rollBack(to savepoint) {
	for ; c.indexed > to.added; c.indexed-- {
		v := c.added[c.indexed-1].Version
		delete(c.byKey, v.Key)
		if older := v.older.Load(); older != nil && older.isPlanned() {
			c.byKey[v.Key] = older
		}
	}
	clear(c.added[to.added:])
	clear(c.dropped[to.dropped:])
	c.added = c.added[:to.added]
	c.dropped = c.dropped[:to.dropped]
	c.growth = to.growth
}

// neverLinked is Version.dropped of a version that its own change has dropped. No view sees it, and
// only the watchers that must not skip a version receive it.
const neverLinked = 1

// finish ends the planning, given the published revision.
func (c *change) finish(published uint64) {
	c.newest = max(c.newest, published)
	if len(c.added) > 0 {
		c.newest = max(c.newest, c.added[len(c.added)-1].Revision)
	}
	for _, v := range c.dropped {
		if v.isPlanned() {
			v.dropped.Store(neverLinked)
		}
	}
	if c.removes {
		c.removedAt = max(c.removedAt, published)
		c.separateLost()
	}
}

// separateLost moves the linked versions that no new one supersedes from c.dropped to c.lost.
func (c *change) separateLost() {
	if !slices.ContainsFunc(c.dropped, c.supersedes) { // BenchmarkEvict
		c.lost, c.dropped = c.dropped, c.lost
		return
	}
	superseded := c.dropped[:0]
	for _, v := range c.dropped {
		if c.supersedes(v) {
			superseded = append(superseded, v)
		} else {
			c.lost = append(c.lost, v)
		}
	}
	clear(c.dropped[len(superseded):])
	c.dropped = superseded
}

// supersedes reports whether a dropped version is planned, or the finished change links another
// version of its key.
func (c *change) supersedes(dropped *Version) bool {
	for v := c.lastOverwrite(dropped); v != nil && v.isPlanned(); v = v.older.Load() {
		if v.isKept() {
			return true
		}
	}
	return dropped.isPlanned()
}
