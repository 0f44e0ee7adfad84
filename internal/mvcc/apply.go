package mvcc

import (
	"cmp"
	"unsafe"
)

// apply carries out a change, and resets it. Unless all versions are replaced or released at once,
// it is the only way in which they enter or leave the log and the index. Its order is what makes a
// crash safe:
//
//  1. What the change invalidates is saved: positions, and the losses of expiry. An erasure has
//     saved its gaps already, because it must fail if that save does: see [Engine.eraseBatch].
//  2. The log gets the new records and the tombstones, in one atomic append.
//  3. The index follows. So it has only versions that are in the log.
//  4. The watchers are notified.
//
// Engine.mu is held, but not during I/O. With a durable log, the lock of the write queue is too.
func (e *Engine) apply(c *change) error {
	defer c.reset()
	c.finish(e.index.published.Load())
	if c.removes || c.floor > 0 {
		e.invalidatePositions(c)
	}
	if !e.journal.volatile {
		if err := e.log(c); err != nil {
			return err
		}
	}
	e.publish(c)
	if len(e.watchers.open) > 0 {
		e.announce(c)
	}
	return nil
}

// log appends a change to the store's log, with the tombstones of earlier deferred changes. After
// an error the timer retries to append those.
func (e *Engine) log(c *change) error {
	j := &e.journal
	if c.deferred {
		j.trimLater(c.dropped)
		j.trimLater(c.lost)
		return nil
	}
	if err := e.writable(); err != nil { // the next opening drops and expires the same versions
		j.forgetDeferred()
		e.limitMarkers = nil
		return err
	}
	records, trim := j.encode(c, &e.index, e.index.lastCreated)
	if len(records) == 0 && len(trim) == 0 {
		j.retryAt = never
		return nil
	}
	panicked := true
	defer func() {
		if panicked {
			_ = j.health.Fail(errPanicked)
		}
	}()
	e.gaps.SaveLosses(e.saveGaps) // even if that fails, the append proceeds: it may free space
	err := e.unlocked(func() error {
		e.positions.BeforeAppend(firstRevision(records))
		return j.log.Append(records, trim)
	})
	j.appended(records, trim, err)
	panicked = false
	if err != nil {
		return j.health.Fail(err)
	}
	return nil
}

// publish makes a change visible. The removals come first, so that a follower which has reached a
// new revision knows of them. The new versions appear at once, and then trim their keys.
func (e *Engine) publish(c *change) {
	for i := range c.added {
		if a := &c.added[i]; a.isKept() {
			e.link(a.hash, a.Version)
		}
	}
	if len(c.added) > 0 {
		e.index.lastCreated = c.added[len(c.added)-1].Created
	}
	if e.config.Load().hasHistory { // a reader of a history sees all drops or none
		e.index.drops.begin()
		defer e.index.drops.end()
	}
	if len(c.lost) > 0 {
		e.publishWithRemovals(c)
	} else {
		e.index.published.Store(c.newest)
	}
	for _, v := range c.dropped {
		if v.isKept() {
			e.drop(v)
		}
	}
	if c.removes && !c.deferred { // transactions detect expiry by its deadlines
		e.views.firstAfterRemoval = e.views.nextNumber
	}
	if c.evictedUpTo > 0 { // also if the key was never linked
		e.gaps.NoteRemoval()
	}
}

// publishWithRemovals drops the lost versions of a change, and advances the published revision. A
// reader that misses a key in between waits for the writes, so it sees both or neither.
func (e *Engine) publishWithRemovals(c *change) {
	if len(c.added) > 0 {
		e.index.evictions.begin()
		defer e.index.evictions.end()
	}
	for _, v := range c.lost {
		e.lose(v, c)
	}
	e.index.published.Store(c.newest)
}

// link makes v the newest version of its key. It is not visible yet.
func (e *Engine) link(hash uint32, v *Version) {
	previous := v.older.Load()
	if previous != nil && !previous.isKept() { // it may be unlinked by now, or was never linked
		previous = e.index.table.load(hash, v.Key)
		v.older.Store(previous)
	}
	e.index.link(hash, v, previous)
	e.expiry.add(v)
	e.reservations.NoteChange(v.Key)
}

// drop hides a version from new readers, and unlinks it unless an open view sees it.
func (e *Engine) drop(v *Version) {
	newest := v.log.newest.Load()
	e.index.drop(v, newest, e.views.nextNumber)
	if newest.kept == 0 {
		e.views.lastVanished = max(e.views.lastVanished, newest.Revision)
	}
	e.reservations.NoteChange(v.Key)
	e.expiry.remove(v)
	e.watchers.droppedBytes += v.bytes() + versionSize
	if e.views.retain(v) {
		e.index.revisions.retain(v.Revision)
	} else {
		e.index.unlink(v)
	}
}

// lose drops a version that no new one supersedes.
func (e *Engine) lose(v *Version, c *change) {
	if v != v.log.newest.Load() {
		e.drop(v)
		return
	}
	if v.kept > 1 { // only in a followed log: an older version takes its place, also in open views
		e.drop(v)
		e.index.revert(v)
		e.watchers.announceSilentChange()
		return
	}
	if !c.deferred { // expiry records a Loss instead, if there is one
		e.gaps.NoteRemoval()
	}
	if c.announced {
		e.drop(v)
	} else {
		e.removeKey(v)
	}
}

// announce notifies the watchers of the versions that a change has added.
func (e *Engine) announce(c *change) {
	if c.incomplete {
		e.stopQueuedWatchers()
	}
	for i := range c.added {
		a := &c.added[i]
		e.watchers.notify(a)
		if c.removes && !a.isKept() && c.last(a.Key) == a.Version && e.index.visible(a.Key) == nil {
			e.retract(a.Version)
		}
	}
	if idle := e.watchers.takeIdleViews(e.index.counts); len(idle) > 0 {
		go e.closeViews(idle...) // in batches, between writes
	}
}

// inherit sets the fields of a planned version that describe the earlier values of its key: see
// removal.go. Since is not 0 for a limit marker whose key expired unannounced.
func (e *Engine) inherit(v *Version, since uint64) {
	previous := v.older.Load()
	if !previous.isKept() {
		v.since = cmp.Or(since, v.Revision)
		v.outlastsOlder = since == 0
		return
	}
	v.since = previous.since
	if e.expiry.isAnnounced(previous) {
		deadline := e.Expires(previous)
		v.outlastsOlder = deadline != 0 && deadline <= e.Expires(v)
	}
}

// maxReusedBytes is the size of the largest array that reuse keeps.
const maxReusedBytes = 48 << 10

// reuse empties a slice, and keeps its array if that is small. It assigns only the length then,
// which needs no write barrier (BenchmarkSmall).
func reuse[T any](list *[]T) {
	var element T
	switch {
	case uintptr(cap(*list))*unsafe.Sizeof(element) > maxReusedBytes:
		*list = nil
	case len(*list) == 1: // faster than clear
		(*list)[0] = element
	case len(*list) > 1:
		clear(*list)
	}
	*list = (*list)[:0]
}
