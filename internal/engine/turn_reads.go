package engine

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/internal/engine/index"
)

// In a turn, the function of an Edit can receive a write that is not published yet. If it then reads
// the bucket, it must not find an older state, or it would compute its result from that. A read does
// not know its goroutine, so every read waits while such a function runs:
//
//	a read by the function   until the leader has given up on the turn, and has committed the group
//	any other read           until the function returns, or the group is committed
//
// A read of keys that the group neither writes nor evicts has the same result either way, and does
// not wait.

// turnReads holds up the reads during the turns of one group.
type turnReads struct {
	received atomic.Uint64 // the revision of the state that a running function has received, or 0
	released chan struct{} // nil unless a read waits; guarded by Engine.mu
	waits    chan struct{} // nil, or is closed when a read begins to wait; likewise

	longestWait atomic.Int64 // of the reads that were released, as a time.Duration
}

// beginTurns is called before the turns of a group, and endTurns after its commit. Engine.mu is held.
func (e *Engine) beginTurns() { e.turnReads.Store(new(turnReads)) }
func (e *Engine) endTurns()   { e.turnReads.Swap(nil).release() }

// run calls a function that has received the state at a revision.
func (r *turnReads) run(revision uint64, function func()) {
	outer := r.received.Swap(revision) // a transaction can nest its edits
	defer r.received.Store(outer)
	function()
}

// nextWait returns a channel that is closed when a read begins to wait. Engine.mu is held.
func (r *turnReads) nextWait() <-chan struct{} {
	r.waits = make(chan struct{})
	return r.waits
}

// hold returns the channel on which a read waits. Engine.mu is held.
func (r *turnReads) hold() <-chan struct{} {
	if r.waits != nil {
		close(r.waits)
		r.waits = nil
	}
	if r.released == nil {
		r.released = make(chan struct{})
	}
	return r.released
}

func (r *turnReads) noteWait(waited time.Duration) {
	for {
		longest := r.longestWait.Load()
		if int64(waited) <= longest || r.longestWait.CompareAndSwap(longest, int64(waited)) {
			return
		}
	}
}

// release lets the waiting reads continue, after a turn or the group. Engine.mu is held.
func (r *turnReads) release() {
	if r.released != nil {
		close(r.released)
		r.released = nil
	}
}

// HasTurns reports whether a read must call AwaitTurn. It is inlined (BenchmarkGet).
func (e *Engine) HasTurns() bool { return e.turnReads.Load() != nil }

// AwaitTurn waits until a read of some keys is not older than the state that a running function of
// an Edit has received, or until ctx is done. A nil function selects all keys.
func (e *Engine) AwaitTurn(ctx context.Context, selects func(key string) bool) error {
	if !e.isTurnAhead() {
		return nil
	}
	began := time.Now()
	if err := e.mu.LockContext(ctx); err != nil {
		return err
	}
	if !e.isTurnAheadIn(selects) {
		e.mu.Unlock()
		return nil
	}
	r := e.turnReads.Load()
	released := r.hold()
	e.mu.Unlock()
	select {
	case <-released:
		r.noteWait(time.Since(began))
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// MustAwaitTurn reports whether AwaitTurn would wait.
func (e *Engine) MustAwaitTurn(selects func(key string) bool) bool {
	if !e.isTurnAhead() {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.isTurnAheadIn(selects)
}

// isTurnAhead reports whether a running function has received a state that is not published.
func (e *Engine) isTurnAhead() bool {
	r := e.turnReads.Load()
	return r != nil && r.received.Load() > e.index.Published()
}

// isTurnAheadIn is isTurnAhead for some keys. Engine.mu is held.
func (e *Engine) isTurnAheadIn(selects func(key string) bool) bool {
	if !e.isTurnAhead() {
		return false
	}
	if selects == nil {
		return true
	}
	isWritten := func(a index.Addition) bool { return selects(a.Key) }
	if slices.ContainsFunc(e.next.Added, isWritten) {
		return true
	}
	if e.next.EvictedUpTo == 0 {
		return false
	}
	// Change.Finish moves some evicted versions from one list to the other.
	isEvicted := func(v *Version) bool { return selects(v.Key) }
	return slices.ContainsFunc(e.next.Dropped, isEvicted) || slices.ContainsFunc(e.next.Lost, isEvicted)
}

// Run calls the function of the attempt.
func (ed *Edit) Run(function func()) {
	if ed.round == nil {
		function()
		return
	}
	ed.round.reads.run(ed.round.pending.Revision, function)
}

// RunEdit calls the function of an edit within the transaction.
func (tx *Tx) RunEdit(function func()) {
	if tx.turn == nil {
		function()
		return
	}
	tx.turn.reads.run(tx.revision, function)
}
