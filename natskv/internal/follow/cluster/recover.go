package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/jserr"
)

// A rejection by the server need not end a commit. The obvious reaction to a failed guard is to run
// the function again, but the cache may not have the conflicting write yet, so the function would
// read the same values. And many rejections are no conflict at all: an unrelated write fails a
// stream guard. So the commit removes the cause, and makes a new plan. Only the validation against
// the cache decides whether the transaction has a conflict.
//
//	the server reports                        before the next plan, the commit
//	a revision that the cache lacked          waits for the cache to receive it
//	an older revision, or none                finds out what the stream has removed
//	a write or guard of the key in flight     waits a few milliseconds
//	overload, or no leader                    backs off
//	a disabled feature                        enables it, if Options.Upgrade allows that
//	a full bucket                             sweeps
//
// For example, a transaction has listed "seats.*" at revision 9, and its stream guard fails because
// of revision 10. If that revision wrote "log", the reads are still valid, and the same writes are
// sent with a guard for 10. If it wrote "seats.4", the function runs again.

const (
	// maxRefusals is how many rejections an attempt tolerates that concurrent writes do not
	// explain.
	maxRefusals = 200

	// maxDisturbances is how many stream guards of a database must fail in a row before a
	// transaction gives up. At least 2*sendsPerTurn of its own must have failed too.
	maxDisturbances = 100

	// The longest pauses after a rejection because of:
	inFlightPause = 4 * time.Millisecond   // a write or a guard of the same key that is in flight
	overloadPause = 100 * time.Millisecond // too many batches or requests
	conflictPause = 200 * time.Millisecond // a revision that has not arrived

	// overloadStep lengthens overloadPause with each refusal. All pauses then take about 30 s, and
	// outlast the 10 s for which a server keeps abandoned batches open.
	overloadStep = time.Millisecond

	// maxHeaderSize is a server's limit for the headers of a message.
	maxHeaderSize = math.MaxUint16
)

// overloadDelay returns the pause after a number of refusals by an overloaded server.
func overloadDelay(refusals int) time.Duration {
	return rand.N(overloadPause) + time.Duration(refusals)*overloadStep
}

// recover handles a send that has failed. It returns nil when the commit should be planned and sent
// again, and otherwise the error of the commit.
func (c *commit) recover(ctx context.Context, p *plan, cause error) error {
	b := c.bucket
	if errors.Is(cause, errDisconnected) {
		return b.remote.pause(ctx, retryPause)
	}
	onlyProofs := c.disableProofs(p, cause)
	if onlyProofs {
		return nil
	}
	api, isRejected := errors.AsType[*jetstream.APIError](cause)
	if !isRejected && !errors.Is(cause, errNoStream) {
		return cause
	}
	if err := c.countRejection(p, cause); err != nil {
		return err
	}
	if isRejected {
		return c.recoverFrom(ctx, p, api)
	}
	if _, err := b.leaderInfo(ctx); err != nil {
		return err
	}
	return b.remote.pause(ctx, retryPause)
}

// countRejection counts a rejection, and returns an error if further sends are futile. It also ends
// a turn that has used up its sends.
func (c *commit) countRejection(p *plan, cause error) error {
	b := c.bucket
	if c.sends >= sendsPerTurn {
		c.Release()
	}
	isContention := hasCode(cause, jetstream.JSErrCodeStreamWrongLastSequence,
		jetstream.JSErrCodeStreamWrongLastSequenceConstant, codeTooManyRequests)
	switch {
	case isContention && b.replicator.Revision() != p.premises.Revision:
		// Other writers are making progress, so the rejection does not count.
	case hasCode(cause, jetstream.JSErrCodeStreamWrongLastSequenceConstant):
		// A write is in flight. On a leader without a quorum it stays so, and the commit must wait.
		c.lockouts++
	default:
		c.refusals++
	}
	if c.refusals > maxRefusals {
		return b.notWritten(cause)
	}
	if !c.guardsStream || !hasCode(cause, jetstream.JSErrCodeStreamWrongLastSequence) {
		return nil
	}
	b.disturbed.Store(new(time.Now()))
	c.disturbances++
	if all := b.disturbances.Add(1); all >= maxDisturbances && c.disturbances >= 2*sendsPerTurn {
		return c.giveUp("the function lists keys or reads more keys than it writes, so its commit needs a pause in the writes "+
			"to the bucket, and clients that take no turns leave none; %s, or list outside the transaction", b.remedy())
	}
	return nil
}

// recoverFrom is recover for a rejection by the server.
func (c *commit) recoverFrom(ctx context.Context, p *plan, api *jetstream.APIError) error {
	b := c.bucket
	switch api.ErrorCode {
	case jetstream.JSErrCodeStreamWrongLastSequence:
		newest, _ := jserr.Conflict(api)
		return c.recoverFromGuard(ctx, p, newest)
	case jetstream.JSErrCodeStreamWrongLastSequenceConstant:
		longest := inFlightPause
		if c.lockouts > maxRefusals {
			longest = overloadPause
		}
		b.awaitChange(ctx, p.premises.Revision, time.Millisecond+rand.N(longest))
		return nil
	case jserr.CodeBatchIncomplete, jserr.CodeTooManyBatches, codeTooManyRequests, codeUnavailable, codeNotLeader:
		b.overload.Store(api)
		return b.remote.pause(ctx, overloadDelay(c.refusals))
	case jserr.CodeBatchDisabled:
		return b.require(ctx, batches)
	case jserr.CodeTTLDisabled:
		return b.require(ctx, keyTTLs)
	case jserr.CodeBatchTooLarge:
		return unsupported(opWrite, b.name, "%d writes in one commit: %s", len(p.writes), api.Description)
	case jserr.CodeHeaderTooLarge:
		return p.oversized(headerSize, maxHeaderSize)
	case codeTooLarge:
		if limit := c.messageLimit(ctx, p); limit > 0 {
			return p.oversized(payloadSize, limit)
		}
	case jserr.CodeStoreFailed:
		if isFull(api) {
			return c.recoverFromFull(ctx, p)
		}
	}
	return b.notWritten(api)
}

// explainDeadline adds the bucket's last overload to the deadline of a batch, unless that is known,
// the one from before the attempt. A server rejects a batch that exceeds the account's storage as it
// does under overload, so the batch is sent again until its deadline. The rejection can also be
// that of another batch, behind which this one has waited.
func (c *commit) explainDeadline(err error, known *jetstream.APIError) error {
	b := c.bucket
	last := b.overload.Load()
	if err != context.DeadlineExceeded || last == known || len(c.proposal.Writes) <= 1 {
		return err
	}
	return fmt.Errorf("kv: %s %q: %w after the server had rejected a batch: %v", opWrite, b.name, err, withRemedy(last))
}

// messageLimit returns MaxMsgSize of the stream, which may have changed since the plan was made.
func (c *commit) messageLimit(ctx context.Context, p *plan) int64 {
	if info, err := c.bucket.info(ctx); err == nil {
		return int64(info.Config.MaxMsgSize)
	}
	return int64(p.settings.stream.MaxMsgSize)
}

// isFull reports whether the server has rejected a message because of MaxBytes.
func isFull(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.ErrorCode == jserr.CodeStoreFailed && strings.Contains(api.Description, "maximum bytes")
}

// recoverFromFull sweeps a full bucket, or returns the error of the commit if that makes no room.
func (c *commit) recoverFromFull(ctx context.Context, p *plan) error {
	c.Release() // a sweep can wait for turns
	if c.bucket.sweepForRoom(ctx) {
		c.refusals--
		return nil
	}
	if err := c.bucket.remote.interruption(ctx); err != nil {
		return err
	}
	if !c.wasFull && p.settings.keepsMarkers() && p.settings.DeleteMarkerTTL > 0 {
		c.wasFull = true // another sweep may have ended since the rejection
		return nil
	}
	return c.explainFull(ctx, p)
}

// explainFull returns the error for a commit that the server has rejected because of MaxBytes.
func (c *commit) explainFull(ctx context.Context, p *plan) error {
	size := p.settings.MaxBytes // if the server does not tell
	if info, err := c.bucket.info(ctx); err == nil {
		size = int64(info.State.Bytes)
	}
	return p.full(size + p.storedSize())
}

// recoverFromGuard updates the cache after a guard has failed. newest is the revision that the
// server has found instead of the expected one, for the key or for the stream.
func (c *commit) recoverFromGuard(ctx context.Context, p *plan, newest uint64) error {
	b := c.bucket
	if newest <= p.premises.Revision {
		if c.toggleAssumeRemoved(p, newest) || b.sweepPremises(ctx, p) {
			return nil
		}
		return b.refresh(ctx) // the stream has removed something without a message
	}
	// The revision can be one in flight, which a new leader may never store.
	if b.awaitChange(ctx, newest-1, conflictPause) {
		return nil
	}
	return b.advance(ctx)
}

// toggleAssumeRemoved reports whether a guard may have failed only because the server has removed
// an expired key that the cache still holds. The next plan then expects such keys to have no
// revision.
//
// The server and the cache remove an expired key at different times. If a Create finds that
// revision 7 of its key has expired, the server has either 7 or nothing. Both are fine, but a guard
// can name only one. The first plan expects 7. If the server reports 0, the second plan expects 0.
// If that fails as well, the assumption is dropped, and the caller looks for another cause.
func (c *commit) toggleAssumeRemoved(p *plan, newest uint64) bool {
	c.assumeRemoved = !c.assumeRemoved && newest == 0 && p.hasExpiredPremise()
	return c.assumeRemoved
}

// awaitChange reports whether the cache passes a revision within a time.
func (b *bucket) awaitChange(ctx context.Context, revision uint64, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return b.replicator.AwaitChange(ctx, revision) == nil
}

func (b *bucket) notWritten(cause error) error {
	return fmt.Errorf("kv: %s %q: %w: %w", opWrite, b.name, kv.ErrNotWritten, withRemedy(cause))
}
