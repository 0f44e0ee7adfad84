package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/natskv/internal/jserr"
)

// A rejection does not prove that a commit is not stored. While a deposed leader still believes
// that it leads, both it and its successor receive the commit, and the client takes the first
// response:
//
//	a transaction reads n=1 at revision 7, and sends n=2
//	the old leader rejects it, because of a write of n in flight that it can never replicate
//	the new leader stores it as revision 8, but the client has taken the rejection
//
// The cache then receives revision 8, which looks like a conflict. If the function ran again, it
// would increment n twice. So a rejection that another leader may not share makes the delivery
// disputed. Further sends of the attempt are safe, because they have the same message ID. But
// before the attempt is given up, settleDispute consults the receipt, the cache and, if necessary,
// the current leader. In the example, the receipt has revision 8, and the commit succeeds.

// isDisputable reports whether the error of a send is a rejection that another leader may not
// share. The only rejection beyond dispute is that of a key guard which names a revision after the
// validated one. Such a revision is stored, not just in flight, so every leader has it.
func (d *delivery) isDisputable(err error) bool {
	if _, rejected := errors.AsType[*jetstream.APIError](err); !rejected {
		return false
	}
	newest, _ := jserr.Conflict(err)
	return d.guardsStream || newest <= d.premises.Revision
}

// settleDispute is called before an attempt is given up because of the error cause. It returns the
// last revision if the commit is stored after all, cause if it is not, and kv.ErrOutcomeUnknown if
// that cannot be determined.
func (d *delivery) settleDispute(ctx context.Context, cause error) (last uint64, err error) {
	if !d.disputed || errors.Is(cause, kv.ErrOutcomeUnknown) || errors.Is(cause, nats.ErrPermissionViolation) {
		return 0, cause
	}
	b := d.bucket
	absent := d.cacheFailsGuards(cause) && !d.mayHidePart() && d.isAbsent(b.IsExact(b.replicator.Revision()))
	first := d.receipt().First
	if first == 0 && !absent {
		if first, err = d.askLeader(ctx); err != nil {
			return 0, d.unknown(err)
		}
	}
	if first == 0 {
		return 0, cause
	}
	return d.confirmWhole(ctx, first)
}

// cacheFailsGuards reports whether the cache has a write after which the guards of the commit fail.
func (d *delivery) cacheFailsGuards(cause error) bool {
	if d.guardsStream {
		return d.isGuardFailureFinal()
	}
	conflict, ok := cause.(*engine.TxConflict)
	return ok && conflict.Cause == engine.KeyChanged
}

// askLeader returns the first revision of the commit if the current leader has it, or else 0. Like
// a send, it waits a moment beyond ctx.
func (d *delivery) askLeader(ctx context.Context) (first uint64, err error) {
	b := d.bucket
	ctx, cancel := withGrace(ctx)
	defer cancel()
	for {
		if _, err := b.leaderInfo(ctx); err != nil {
			return 0, err
		}
		first, err := d.probe(ctx)
		if first = max(first, d.receipt().First); first != 0 || err == nil {
			return first, nil
		}
		if d.isLasting(err) {
			return d.askCache(ctx, err)
		}
		if err := b.remote.pause(ctx, retryPause); err != nil {
			return 0, err
		}
	}
}

// withGrace returns a context that is done a moment after ctx, to learn the outcome of a commit.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(firstTimeout, cancel) })
	return longer, func() {
		stop()
		cancel()
	}
}

// isLasting reports whether the error of a probe is permanent, so that repeating the probe is
// futile.
func (d *delivery) isLasting(err error) bool {
	if errors.Is(err, errNoStream) { // the subjects of the stream no longer include the key
		return d.futile > maxRefusals
	}
	if d.isReplicated() && hasCode(err, codeNoResources) { // that server steps down
		return false
	}
	_, rejected := errors.AsType[*jetstream.APIError](err)
	return rejected && !hasCode(err, codeIDInFlight, codeTooManyRequests, codeUnavailable, codeNotLeader, codeStreamOffline)
}

func (d *delivery) isReplicated() bool { return d.settings.stream.Replicas > 1 }

// askCache stands in for a probe that the server keeps rejecting before it looks at the ID, as in a
// sealed stream. It returns the first revision if the feed has delivered the commit. It returns 0
// if all of these prove that the commit is absent:
//
//   - Every send has had a response, so none is in flight.
//   - The last send had the same rejection as the probe.
//   - No other leader can have accepted a send: see isUnanimous.
//   - The cache has not been replaced, and the feed has skipped too few revisions to hide the
//     commit.
//
// Otherwise it returns the rejection, and the outcome is unknown.
func (d *delivery) askCache(ctx context.Context, rejection error) (first uint64, err error) {
	if err := d.bucket.CatchUp(ctx); err != nil {
		return 0, err
	}
	receipt := d.receipt()
	if receipt.First != 0 {
		return receipt.First, nil
	}
	isRepeated := d.rejection != nil && hasCode(rejection, d.rejection.ErrorCode)
	if !isRepeated || !d.isUnanimous(rejection) || d.unanswered || receipt.Replaced || d.mayBeMissed() || d.mayHidePart() {
		return 0, rejection
	}
	return 0, nil
}

// isUnanimous reports whether every leader must have given this rejection to every send. A stream
// with one replica has only one leader. Otherwise the rejection must follow from the stream's
// configuration, which leaders share, and not from their usage of storage, which can differ. There
// must also have been only one send, because an earlier one may have preceded a change of the
// configuration.
func (d *delivery) isUnanimous(rejection error) bool {
	return !d.isReplicated() || d.sent == 1 && hasCode(rejection, codeSealed, codeTooLarge)
}
