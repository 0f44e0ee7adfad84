package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/jserr"
)

// A database that may write but not purge must sweep too, or its bucket would fill up with deleted
// keys. It replaces each expired delete marker with a purge marker. The rollup of that marker
// removes the history, and its short TTL makes the server remove the marker itself:
//
//	before        3 a=1   7 delete a (expired)
//	the sweep     12 purge a, if a is at revision 7
//	afterwards    no message of a
//
// The guard spares a concurrent write of the key, which the rollup would otherwise remove. Unlike a
// purge, this way takes a revision, fails the stream guards of transactions, and needs room in the
// bucket. So in the background it pauses between rounds, and leaves each key for peerSilence to
// databases that may purge.

const (
	// rollupWindow is how many rollups are open at a time.
	rollupWindow = 32

	// rollupPause is the pause after a round, as a multiple of its duration. A rollup fails the
	// stream guard of a transaction, which needs two round trips without a write if it cannot take
	// a turn.
	rollupPause = 3

	// rollupLife is the time after which the server has expired a rollup of a sweep, unless
	// LimitMarkerTTL prolongs it.
	rollupLife = 1500 * time.Millisecond
)

// mayRollUp reports whether a database without the permission to purge can sweep.
func (b *bucket) mayRollUp() bool {
	stream := &b.settings.Load().stream
	canWrite := b.sweeper.hasWritten.Load() || b.sweeper.access.allowsWrites()
	return canWrite && stream.AllowRollup && stream.AllowMsgTTL
}

// rollUp erases the keys of the batch by messages. sweeper.batch is held.
func (x *sweepBatch) rollUp(ctx context.Context, u urgency) (result sweepResult, err error) {
	b, markers := x.bucket, x.markers
	if u == inBackground {
		overdue := b.engine().Now() - int64(peerSilence)
		markers = slices.DeleteFunc(markers, func(v *engine.Version) bool { return v.Deadline > overdue })
	}
	for window := rollupWindow; len(markers) > 0; {
		round := markers[:min(window, len(markers))]
		if err := b.turns.yield(ctx, keysOf(round)); err != nil {
			return result, err
		}
		if err := x.beginRound(ctx); err != nil {
			return result, err
		}
		began := time.Now()
		done, err := b.rollUpRound(ctx, round)
		result.erased += done.erased
		result.gone += done.gone
		switch {
		case isFull(err) && done == (sweepResult{}) && len(round) > 1:
			// A cluster counts the rollups in flight against MaxBytes, so a single one may still
			// fit.
			window = 1
			continue
		case err != nil:
			return result, err
		}
		markers = markers[len(round):]
		if u == inBackground {
			_ = b.remote.pause(ctx, rollupPause*time.Since(began)) // the next round reports an interruption
		}
	}
	return result, nil
}

// rollUpRound sends the rollups of some markers concurrently, and returns one of their errors.
func (b *bucket) rollUpRound(ctx context.Context, markers []*engine.Version) (result sweepResult, failure error) {
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	_, errs := sendEach(markers, func(v *engine.Version) (uint64, error) {
		reply, err := b.remote.nc.RequestMsgWithContext(ctx, b.rollupOf(v))
		if err != nil {
			return 0, err
		}
		return parseAck(reply.Data)
	})
	gone := map[string]uint64{}
	for i, err := range errs {
		v := markers[i]
		newest, isConflict := jserr.Conflict(err)
		switch {
		case err == nil:
			result.erased++
		case newest == 0 && hasCode(err, jetstream.JSErrCodeStreamWrongLastSequence):
			gone[v.Key] = v.Revision
		case isConflict: // the key has been written again
		case errors.Is(err, context.DeadlineExceeded): // the permissions may exclude this key
			b.sweeper.refuse(v.Key)
			failure = errNoResponse
		default:
			failure = err
		}
	}
	if result.erased > 0 {
		b.sweeper.rolledUp.set()
	}
	result.gone = len(gone)
	b.reportSwept(gone)
	return result, failure
}

// rollupOf returns the message that erases the key of a marker.
func (b *bucket) rollupOf(marker *engine.Version) *nats.Msg {
	m := nats.NewMsg(b.prefix + marker.Key)
	onserver.Header(m.Header).SetErasure(&b.settings.Load().Config)
	guardKey(m, marker.Revision)
	return m
}

// refuse makes the next batches skip a key. sweeper.batch is held.
func (s *sweeper) refuse(key string) {
	if s.refused == nil {
		s.refused = map[string]bool{}
	}
	s.refused[key] = true
}

func keysOf(versions []*engine.Version) []string {
	keys := make([]string, len(versions))
	for i, v := range versions {
		keys[i] = v.Key
	}
	slices.Sort(keys)
	return keys
}
