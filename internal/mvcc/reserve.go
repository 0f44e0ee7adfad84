package mvcc

import (
	"context"
	"iter"
	"time"

	"github.com/revkv/kv/internal/reservation"
)

// A late attempt of a transaction reads in a way that no concurrent write can invalidate. Before
// each read of keys that it has not reserved yet, it
//
//  1. reserves them, so that later writers wait,
//  2. waits for their writes that are under way, and
//  3. advances its snapshot to the present, provided that all earlier reads still hold.
//
// So the attempt commits whatever its function reads, and however long after its beginning. The
// exceptions are the changes that do not wait: expiry, erasure, a new configuration, and the writes
// of older claims (see package reservation). If one of them has invalidated a read, the snapshot
// stays as it is. The function still sees a consistent state, and the commit fails.

// A lease limits the time for which one call of a function holds a claim.
type lease struct {
	ctx   context.Context // of the transaction
	claim *reservation.Claim
	timer *time.Timer // releases the claim
	ends  time.Time
	stale bool // the snapshot has failed to advance, and never will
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
	defer claim.AddKey(key)
	if !tx.announce(func(other string) bool { return other == key }) {
		return
	}
	v := tx.engine.index.visible(key)
	if v != tx.view.newest(key) || v != nil && tx.engine.Expired(v) {
		tx.advance()
	}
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
	keys := r.upTo("")
	if !tx.closed && !tx.lease.claim.HasRange(keys) && tx.announce(keys.Match) {
		tx.advance()
	}
}

// announce reserves keys, waits for their writes that are under way, and reports whether the snapshot
// may advance. The lease does not run during that wait, which depends on the disk alone.
func (tx *Tx) announce(contains func(key string) bool) bool {
	if tx.lease.stale {
		return false
	}
	tx.lease.claim.Announce(contains)
	resume := tx.lease.pause()
	defer resume()
	return tx.engine.writer.awaitWrites(tx.lease.ctx, contains) == nil
}

// advance replaces the snapshot by the published state, unless an earlier read no longer holds.
func (tx *Tx) advance() {
	var view *View
	if tx.validatePublishedRanges() == nil { // most of the work, without the lock
		holds := func(now int64) bool { return tx.isUndisturbed(now) || tx.validate(now) == nil }
		view, _ = tx.engine.settledViewIf(tx.lease.ctx, holds) // the commit reports an error again
	}
	if view == nil {
		tx.lease.stale = true
		return
	}
	tx.view.Close()
	tx.setView(view)
}

// isUndisturbed is a shortcut of validate for a transaction that has read more keys than others have
// written since its snapshot. Without it, a function that keeps advancing takes quadratic time
// (BenchmarkTransactCost). Engine.mu is held.
func (tx *Tx) isUndisturbed(now int64) bool {
	index := &tx.engine.index
	last := index.published.Load()
	if last-tx.revision >= uint64(len(tx.reads)) || now >= tx.expiresAt || tx.mayHaveLostVersions() {
		return false
	}
	for v := index.revisions.next(tx.revision, last); v != nil; v = index.revisions.next(v.Revision, last) {
		if tx.lease.claim.HasKey(v.Key) {
			return false
		}
	}
	return true
}
