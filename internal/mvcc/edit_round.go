package mvcc

import (
	"slices"
	"time"
)

// An editRound is the sequence of turns that Edits take within one group: see edit.go. The keys
// take turns in rotation. Engine.mu guards it.
type editRound struct {
	engine    *Engine
	holders   []*Edit       // whose writes are accepted, and who may pass their locks
	running   *editTurn     // nil between turns, and after the round
	over      chan struct{} // closed when a turn has ended and no other has begun
	lastBegin time.Time     // no turn begins later
	now       int64         // the time at which the last write was accepted
	size      int           // of the writes of all turns
}

// An editTurn is the place of an Edit in a group.
type editTurn struct {
	request
	round *editRound
	old   *Version        // a copy of the pending version of the key
	done  <-chan struct{} // closed when the group is committed
	ended bool            // the Edit has left the turn
}

// runEdits gives turns to the Edits that wait behind holders, whose writes the group has accepted.
// Engine.mu is held, but not while an Edit runs.
func (e *Engine) runEdits(holders []*Edit, now int64) {
	budget := e.turnBudget()
	r := &editRound{engine: e, holders: holders, over: make(chan struct{}), lastBegin: time.Now().Add(budget), now: now}
	if !r.beginTurn() {
		return
	}
	timeout := time.NewTimer(2 * budget)
	defer timeout.Stop()
	_ = e.unlocked(func() error {
		select {
		case <-r.over:
		case <-timeout.C:
		}
		return nil
	})
	r.running = nil // revokes the turn of a slow function
}

// beginTurn passes the lock of the next holder that can, and reports whether there was one.
func (r *editRound) beginTurn() bool {
	for len(r.holders) > 0 && r.running == nil {
		r.running = r.passLock(r.holders[0])
		r.holders = slices.Delete(r.holders, 0, 1)
	}
	return r.running != nil
}

// passLock passes the lock of a holder to the next Edit, and returns the turn of that Edit. It
// returns nil if the holder keeps the lock.
func (r *editRound) passLock(holder *Edit) *editTurn {
	e := r.engine
	if !holder.quick || !holder.lock.HasWaiters() || e.writable() != nil {
		return nil
	}
	pending := e.next.Last(holder.lock.Key())
	if !e.next.Exists(pending) || e.expiredAt(pending, r.now) {
		return nil
	}
	t := &editTurn{round: r}
	t.old = e.copyAdded(int(pending.Revision - e.next.Added[0].Revision))
	t.done = e.queue.Join(&t.request)
	holder.passed = holder.lock.Pass(t)
	if !holder.passed {
		return nil
	}
	return t
}

// endTurn accepts the writes of an Edit, which are nil if its attempt has failed, and begins the
// next turn. It does nothing, and returns false, if the turn was revoked.
func (r *editRound) endTurn(ed *Edit, writes []Write) bool {
	t := ed.turn
	if r.running != t {
		return false
	}
	r.running = nil
	ended := time.Now()
	r.now = max(r.now, ended.UnixNano())
	r.size += sizeOf(writes)
	if writes != nil {
		t.Data.first = r.accept(writes, t.old)
	}
	if writes == nil || t.Data.first != 0 { // otherwise the Edit still needs the lock
		r.holders = append(r.holders, ed)
	}
	if r.size >= maxGroup || ended.After(r.lastBegin) || !r.beginTurn() {
		close(r.over)
	}
	return true
}

// accept accepts the write of an Edit that has read old, and returns its revision. It returns 0 if
// the write is left to an ordinary commit, which reports a rejection too.
func (r *editRound) accept(writes []Write, old *Version) (revision uint64) {
	e := r.engine
	if sizeOf(writes) > maxTurnSize || e.expiredAt(old, r.now) {
		return 0
	}
	if e.IsPartial() && e.canExpire(&writes[0]) { // that needs all keys
		return 0
	}
	if e.queue.HasSubmitted() { // the caller may have submitted a write, which must come first
		return 0
	}
	revision, _ = e.accept(writes, origin{}, r.now)
	return revision
}
