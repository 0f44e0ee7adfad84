package mvcc

import (
	"context"
	"slices"

	"github.com/revkv/kv/internal/rule"
)

// This file forwards the writes of an engine that follows a log to its [Origin]. Every write is a
// transaction: it is evaluated on the local copy, and the origin commits it if what it has read is
// still current. A result that writes nothing is confirmed by catching up.

// maxForwardedAttempts replaces maxAttempts, because not every writer waits for a Committer.
const maxForwardedAttempts = 1000

// A forwardedTx is a transaction that an origin commits.
type forwardedTx struct {
	engine    *Engine
	committer Committer
	exact     bool // the function must see only states that the origin has had
	fresh     bool // the engine has caught up since the transaction began
}

// transactAtOrigin is Transact with an origin.
func (e *Engine) transactAtOrigin(ctx context.Context, exact bool, f func(*Tx) error) (last uint64, err error) {
	t := forwardedTx{engine: e, committer: e.origin.Begin(), exact: exact}
	defer t.committer.Release()
	expiries := 0
	for attempts := 1; ; attempts++ {
		last, err := t.attempt(ctx, f)
		conflict, retry := err.(*TxConflict)
		if !retry {
			return last, err
		}
		conflict.Attempts = attempts
		if conflict.Cause == KeyExpired {
			expiries++
		}
		if expiries == maxExpiries || attempts == maxForwardedAttempts {
			return 0, conflict
		}
	}
}

// attempt calls f, and commits its writes or confirms its result.
func (t *forwardedTx) attempt(ctx context.Context, f func(*Tx) error) (last uint64, err error) {
	tx, err := t.begin(ctx)
	if err != nil {
		return 0, err
	}
	failure := tx.call(ctx, f)
	if failure == nil && len(tx.writes) > 0 {
		last, err := t.committer.Commit(ctx, newProposal(tx))
		if err == nil {
			t.engine.counters.Commits.Add(1)
		}
		return last, err
	}
	t.committer.Release()
	if failure == nil || ctx.Err() == nil {
		if err := t.confirm(ctx, tx); err != nil {
			return 0, err
		}
	}
	if failure != nil {
		return 0, failure
	}
	return tx.revision, t.engine.Err()
}

// begin begins an attempt, in an exact state if that is needed.
func (t *forwardedTx) begin(ctx context.Context) (*Tx, error) {
	for {
		tx, err := t.engine.begin(ctx)
		if err != nil || !t.exact || t.engine.origin.IsExact(tx.revision) {
			return tx, err
		}
		tx.end()
		if err := t.catchUp(ctx); err != nil {
			return nil, err
		}
	}
}

func (t *forwardedTx) catchUp(ctx context.Context) error {
	t.fresh = true
	return t.engine.origin.CatchUp(ctx)
}

// confirm returns a conflict unless an attempt without writes has read a state that was current at
// some time during the transaction.
func (t *forwardedTx) confirm(ctx context.Context, tx *Tx) error {
	if len(tx.reads)+len(tx.ranges) == 0 {
		return nil
	}
	if t.fresh && !tx.view.IsReplaced() {
		if origin, ok := t.engine.origin.(Confirmer); ok {
			return origin.Confirm(ctx, tx.revision)
		}
		return nil
	}
	if err := t.catchUp(ctx); err != nil {
		return err
	}
	_, err := (&Proposal{tx: tx}).Validate()
	return err
}

// CommitAtOrigin is Commit for an engine with an origin. The keys must be valid.
func (e *Engine) CommitAtOrigin(ctx context.Context, writes []Write) (first uint64, err error) {
	last, err := e.transactAtOrigin(ctx, false, func(tx *Tx) error {
		tx.KeepEveryWrite()
		for i, w := range writes {
			if r := tx.writeAsBatch(w); r != nil {
				r.Index = i
				return r
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return last + 1 - uint64(len(writes)), nil
}

// writeAsBatch checks a write by the conditions of Commit, and adds it.
func (tx *Tx) writeAsBatch(w Write) *Rejection {
	if r := tx.view.config.checkSize(&w); r != nil {
		return r
	}
	switch earlier := tx.own.indexOf(w.Key); {
	case w.If == rule.IfKept:
		holds := func(v *Version) bool { return v.Revision != 0 && w.If.Holds(w.Revision, v.ForRule()) }
		if !slices.ContainsFunc(tx.History(w.Key), holds) {
			return &Rejection{Reason: Conflict, Newest: revisionOf(tx.Newest(w.Key))}
		}
		w.If = rule.Always
	case w.If == rule.IfNewest && earlier >= 0: // the condition predicts a revision of this batch
		tx.ReadAll()
		newest := rule.Revision{Number: tx.revision + 1 + uint64(earlier), Op: tx.writes[earlier].Op}
		if !w.If.Holds(w.Revision, newest) {
			return &Rejection{Reason: Conflict, Newest: newest.Number}
		}
		w.If = rule.Always
	}
	if r := tx.Check(&w); r != nil {
		return r
	}
	tx.Write(w)
	return nil
}
