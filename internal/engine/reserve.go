package engine

import (
	"context"
	"iter"
	"time"

	"github.com/revkv/kv/internal/engine/reservation"
)

// A late attempt of a transaction protects its reads from younger writers. Before each read of keys
// that it has not reserved yet, it
//
//  1. reserves them, so that later writers wait,
//  2. waits for their writes that are under way, and
//  3. advances its snapshot to the present, provided that all earlier reads still hold.
//
// So the attempt commits whichever keys its function reads, as long as its lease lasts. The
// exceptions are the changes that do not wait: expiry, erasure, eviction, a new configuration, and
// the writes of older claims (see package reservation). If one of them has invalidated a read, the
// snapshot stays as it is. The function still sees a consistent state, and the commit fails.

// A lease limits the time for which one call of a function holds a claim.
type lease struct {
	ctx   context.Context // of the transaction
	claim *reservation.Claim
	timer *time.Timer // releases the claim
	ends  time.Time
	stale *TxConflict // why the snapshot could not advance, or nil
}

func newLease(ctx context.Context, claim *reservation.Claim, d time.Duration) *lease {
	return &lease{ctx: ctx, claim: claim, timer: time.AfterFunc(d, claim.Release), ends: time.Now().Add(d)}
}

// pause stops the clock of the lease until resume is called.
func (l *lease) pause() (resume func()) {
	left := time.Until(l.ends)
	if !l.timer.Stop() {
		return func() {}
	}
	return func() {
		l.ends = time.Now().Add(left)
		l.timer.Reset(left)
	}
}

// reserveKey prepares the read of a key.
func (tx *Tx) reserveKey(key string) {
	claim := tx.lease.claim
	if claim.HasKey(key) {
		return
	}
	own := tx.ownKey(key)
	tx.reserve(func(other string) bool { return other == own })
	claim.AddKey(own)
}

// listReserved is List for an attempt with a lease. It reads batches of growing size, and reserves
// the rest of the range only while it reads one. So a slow loop that stops early does not hold up
// the writers at the far end of the range, such as the producers of a queue.
func (tx *Tx) listReserved(r Range, writes overlay, values bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		var batch []*Version
		for size := 1; ; size *= 2 {
			if r.Expected > 0 {
				size = min(size, r.Expected)
			}
			tx.reserveRange(&r)
			if tx.PrepareList(tx.lease.ctx, &r) != nil {
				return
			}
			batch = batch[:0]
			for v := range tx.listSnapshot(&r, &writes, values) {
				batch = append(batch, v)
				if len(batch) == size {
					break
				}
			}
			for _, v := range batch {
				if tx.closed || !yield(v) {
					return
				}
			}
			if len(batch) < size {
				return
			}
			r.After = batch[size-1].Key
			r.Expected -= size
		}
	}
}

// reserveRange prepares a listing. Its noteRange narrows the reservation to what was read.
func (tx *Tx) reserveRange(r *Range) {
	keys := r.UpTo("")
	if !tx.closed && !tx.lease.claim.HasRange(keys) {
		tx.reserve(keys.Match)
	}
}

// reserve takes the three steps for some keys. It ignores the errors of the context and of a closed
// engine, which the commit returns.
func (tx *Tx) reserve(contains func(key string) bool) {
	l := tx.lease
	if l.stale != nil {
		return
	}
	l.claim.Announce(contains)
	resume := l.pause() // these waits depend on the disk, not on the function
	defer resume()
	if tx.engine.awaitWrites(l.ctx, contains) != nil {
		return
	}
	view, _ := tx.engine.viewIf(l.ctx, func() bool {
		l.stale = tx.revalidate()
		return l.stale == nil
	})
	if view != nil {
		tx.view.Close()
		tx.setView(view)
	}
}

// revalidate returns why the reads so far no longer hold, or nil. It visits them only if the claim was
// disturbed, or else a function that keeps advancing would take quadratic time
// (BenchmarkTransactCost). Engine.mu is held.
func (tx *Tx) revalidate() *TxConflict {
	e := tx.engine
	now := e.clock.now()
	if tx.lease.claim.IsUndisturbed() && now < tx.expiresAt && e.config.Load() == tx.view.config {
		return nil
	}
	return tx.validate(now)
}
