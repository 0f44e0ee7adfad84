package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
)

// A commit without a response may be stored, in flight, or lost. The server's window of message IDs
// proves that it is stored, but not the opposite: a restarted server has forgotten the IDs of
// overwritten messages. So a commit is sent again, or given up, only if the copy proves that it is
// not stored. Otherwise its outcome is unknown.

var errOverwritten = errors.New("the server has not responded, and all keys of the commit were overwritten since")

// errUnresolved means that another round of resolve may find the outcome.
var errUnresolved = errors.New("unresolved")

// resolve finds the outcome of a commit without a response.
func (d *delivery) resolve(ctx context.Context) (last uint64, err error) {
	b := d.bucket
	for {
		if first := d.receipt().First; first != 0 {
			return d.lastRevision(first), nil
		}
		if denied := d.findDenial(); denied != nil {
			return 0, d.deniedError(denied)
		}
		if err := d.stopped(ctx); err != nil {
			return 0, d.unknown(err)
		}
		if last, err := d.inquire(ctx); err != errUnresolved {
			return last, err
		}
		_ = b.remote.pause(ctx, retryPause) // stopped reports an interruption
	}
}

// stopped returns why the outcome can no longer be found, or nil.
func (d *delivery) stopped(ctx context.Context) error {
	b := d.bucket
	if err := b.remote.interruption(ctx); err != nil {
		return err
	}
	return b.replicator.Err()
}

// inquire asks the server and the copy about the commit, and sends it again if it is not stored.
func (d *delivery) inquire(ctx context.Context) (last uint64, err error) {
	b := d.bucket
	first, err := d.probe(ctx)
	if first != 0 {
		return d.lastRevision(first), nil
	}
	if err != nil {
		return 0, errUnresolved
	}
	if err := b.CatchUp(ctx); err != nil {
		return 0, d.unknown(err)
	}
	exact := b.IsExact(b.replicator.Revision())
	absent := d.isAbsent(exact)
	switch receipt := d.receipt(); {
	case receipt.First != 0, !absent && !exact:
		return 0, errUnresolved
	case receipt.Replaced:
		return 0, d.unknown("the bucket was restored or recreated")
	case !absent:
		return 0, d.unknown(errOverwritten)
	case d.refusal != nil && d.guardIsBehind():
		return 0, d.refusal
	}
	return d.resend()
}

// probe returns the first revision of the commit if the server remembers its ID. A server checks the
// ID before it rejects the message.
func (d *delivery) probe(ctx context.Context) (first uint64, err error) {
	if !d.bucket.remote.nc.IsConnected() {
		return 0, errDisconnected
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.bucket.remote.life, cancel)()
	m := newProbe(d.messages[0].Subject)
	m.Header.Set(jetstream.MsgIDHeader, d.id)
	first, err = d.request(ctx, m)
	if hasCode(err, jserr.CodeRollup) {
		return 0, nil
	}
	return first, err
}

// newProbe returns a message that a server never stores, because its rollup is invalid.
func newProbe(subject string) *nats.Msg {
	m := nats.NewMsg(subject)
	m.Header.Set(jetstream.MsgRollup, "probe")
	return m
}

// resend sends a commit again that is not stored, but may still be in flight.
func (d *delivery) resend() (last uint64, err error) {
	last, err = d.send()
	switch {
	case err == nil:
		return last, nil
	case hasCode(err, jetstream.JSErrCodeStreamWrongLastSequence):
		d.refusal = err
	case hasCode(err, jetstream.JSErrCodeStreamWrongLastSequenceConstant, codeIDInFlight, codeTooManyRequests,
		jserr.CodeBatchDuplicateID, jserr.CodeBatchIncomplete, jserr.CodeTooManyBatches):
	case !errors.Is(err, errNoResponse) && !errors.Is(err, errNoStream) && !errors.Is(err, errDisconnected):
		return 0, d.unknown(err)
	}
	return 0, errUnresolved
}

// isAbsent reports whether the commit cannot be among the revisions that the feed has missed: they
// are too few, or the copy has the history of one of its keys since before it was sent.
func (d *delivery) isAbsent(exact bool) bool {
	r := d.receipt()
	if r.Missed < uint64(len(d.messages)) {
		return true
	}
	return exact && slices.ContainsFunc(d.lastingKeys(), func(key string) bool {
		revisions := d.bucket.copy.Load().KeyRevisions(key)
		return len(revisions) == 0 && !d.mayBeErased() || len(revisions) > 0 && revisions[0] <= r.After
	})
}

// mayBeErased reports whether a database has announced a removal since the commit was sent.
func (d *delivery) mayBeErased() bool { return d.bucket.removals.raised.Load() != d.removals }

// guardIsBehind reports whether a guard of the whole stream has failed for good. It also fails
// because of messages in flight, which can be lost.
func (d *delivery) guardIsBehind() bool {
	return !d.whole || d.bucket.replicator.Revision() > d.premises.Revision
}
