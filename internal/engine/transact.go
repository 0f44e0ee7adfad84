package engine

import (
	"context"
	"time"

	"github.com/revkv/kv/internal/engine/reservation"
)

// This file retries transactions. Each attempt is validated by the same rules (validate.go), and
// later attempts only make a conflict less likely:
//
//	attempt 1    optimistic
//	attempt 2    optimistic; within a group commit if that saves an fsync (turn.go)
//	attempt 3+   reserves each key before it reads it, so that conflicting writers wait (reserve.go)

const (
	optimisticAttempts = 2

	// maxYields is how often a second attempt makes way for reservations before it takes one
	// itself.
	maxYields = 3

	// minLease is how long a reservation lasts, besides twice the longest earlier call. It must
	// expire, because the function may itself be waiting for a writer that the reservation blocks.
	minLease = time.Second

	// A transaction gives up after this many attempts that failed:
	maxOverruns = 2   // after the function had outlasted its reservation
	MaxExpiries = 8   // because a version that was read had expired
	maxAttempts = 100 // for any reason, while no older transaction or write had priority
)

// Transact calls f with a new Tx until an attempt commits, and returns its last revision. Without
// writes that is the revision of its snapshot. An error of f is returned without a retry. If
// Transact gives up, the error is the [*TxConflict] of the last attempt.
func (e *Engine) Transact(ctx context.Context, f func(*Tx) error) (last uint64, err error) {
	if err := e.NeedAll(ctx); err != nil {
		return 0, err
	}
	var r retrier
	defer r.release()
	for {
		tx, err := r.begin(ctx, e)
		if err != nil {
			return 0, err
		}
		tx.isFirst = r.attempts == 0
		r.last = nil // it holds its values
		last, err := tx.run(ctx, f)
		conflict, retry := err.(*TxConflict)
		if !retry {
			return last, err
		}
		r.record(tx, conflict)
		if r.overruns == maxOverruns || r.expiries == MaxExpiries || r.attempts-r.outranked == maxAttempts {
			return 0, conflict
		}
		if err := ctx.Err(); err != nil {
			return 0, err
		}
	}
}

// A retrier holds what the failed attempts of a transaction have shown.
type retrier struct {
	attempts, overruns, expiries int
	outranked                    int           // attempts that began while an older claim existed
	longest                      time.Duration // call of the function

	last  *Tx                // the next attempt is expected to read and write the same keys
	claim *reservation.Claim // nil before the first reservation, and after one has expired
}

// record notes a failed attempt, and completes its conflict.
func (r *retrier) record(tx *Tx, conflict *TxConflict) {
	r.attempts++
	conflict.Attempts = r.attempts
	if tx.overran {
		r.overruns++
		conflict.Overran = r.lease()
		r.release()
	}
	if conflict.Cause == KeyExpired {
		r.expiries++
	}
	r.longest = max(r.longest, tx.took)
	r.last = tx
}

func (r *retrier) lease() time.Duration { return minLease + 2*r.longest }

func (r *retrier) release() {
	if r.claim != nil {
		r.claim.Release()
		r.claim = nil
	}
}

// begin begins the next attempt.
func (r *retrier) begin(ctx context.Context, e *Engine) (*Tx, error) {
	if r.attempts == 0 {
		return e.begin(ctx)
	}
	if r.attempts >= optimisticAttempts {
		return r.beginReserved(ctx, e)
	}
	writes, size := writtenKeys(r.last.writes), sizeOf(r.last.writes)
	for range maxYields {
		// Next to a queue of reservations this attempt would fail and join the queue, so the queue
		// of a hot key would never drain.
		if e.reservations.IsActive() {
			if err := e.reservations.Yield(ctx, r.last.keysAndRanges(), writes); err != nil {
				return nil, err
			}
		}
		if !e.fitsTurn(r.longest, size, r.last.readsEngine) {
			return e.begin(ctx)
		}
		tx, err := e.beginInTurn(ctx, writes, size)
		if err != errReserved {
			return tx, err
		}
	}
	return r.beginReserved(ctx, e)
}

// beginReserved reserves what the last attempt has read, and begins the next.
func (r *retrier) beginReserved(ctx context.Context, e *Engine) (*Tx, error) {
	if r.claim == nil {
		r.claim = e.reservations.NewTransaction()
	}
	if err := r.claim.Grant(ctx, r.last.keysAndRanges(), writtenKeys(r.last.writes)); err != nil {
		return nil, err
	}
	if !r.claim.IsOldest() {
		r.outranked++
	}
	if err := e.awaitWrites(ctx, r.claim.HasKey); err != nil {
		return nil, err
	}
	tx, err := e.begin(ctx)
	if err != nil {
		return nil, err
	}
	tx.lease = newLease(ctx, r.claim, r.lease())
	return tx, nil
}

// begin begins an attempt that reads the published state.
func (e *Engine) begin(ctx context.Context) (*Tx, error) {
	if err := e.AwaitLargeCommit(ctx); err != nil {
		return nil, err
	}
	view, err := e.View(ctx)
	if err != nil {
		return nil, err
	}
	return newTx(view, nil), nil
}

// run calls f, and commits its writes.
func (tx *Tx) run(ctx context.Context, f func(*Tx) error) (last uint64, err error) {
	defer func() {
		if tx.turn != nil { // after a panic
			tx.leaveTurn(false)
		}
	}()
	err = tx.call(ctx, f)
	if tx.turn != nil {
		first, groupErr := tx.endTurn(ctx, err == nil)
		if groupErr != nil {
			return 0, groupErr
		}
		if first != 0 {
			return tx.lastRevision(first), nil
		}
	}
	if err != nil {
		return 0, err
	}
	if len(tx.writes) == 0 {
		return tx.revision, tx.engine.Err()
	}
	if tx.lease != nil && tx.lease.stale != nil {
		return 0, tx.lease.stale
	}
	if conflict := tx.validatePublishedRanges(); conflict != nil { // most of the work, without the lock
		return 0, conflict
	}
	if w := tx.engine; tx.isFirst && w.fitsTurn(tx.took, sizeOf(tx.writes), tx.readsEngine) {
		if key, ok := w.queuedKeys.enter(tx); !ok {
			return 0, &TxConflict{Cause: KeyChanged, Key: key}
		}
		defer w.queuedKeys.leave(tx)
	}
	from := requester{tx: tx}
	if tx.lease != nil && !tx.overran {
		from.claim = tx.lease.claim
	}
	first, err := tx.engine.commitAs(ctx, tx.writes, from)
	if err != nil {
		return 0, err
	}
	return tx.lastRevision(first), nil
}

// call calls f unless ctx is done, and ends the reads and writes of the attempt.
func (tx *Tx) call(ctx context.Context, f func(*Tx) error) error {
	defer tx.end() // before the commit, or the view would retain what that supersedes
	if err := ctx.Err(); err != nil {
		return err
	}
	began := time.Now()
	err := f(tx)
	tx.took = time.Since(began)
	if err != nil {
		return err
	}
	return ctx.Err()
}

func (tx *Tx) lastRevision(first uint64) uint64 { return first + uint64(len(tx.writes)) - 1 }
