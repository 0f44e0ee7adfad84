package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
)

// A server never responds to a request that it denies, so a denied request looks like a lost one,
// and would be retried forever. The server does report the denial, but asynchronously and to the
// connection, and the client keeps only the last such error. So a caller notes the connection's
// last error before its request. After a timeout, it looks for a newer error that names its
// subject.
//
// If commits to the keys a and b are both denied, the error for b can replace that for a. The first
// commit then sees a new denial that is not its own. It provokes its own again, by a probe to the
// subject of a and a ping, which makes the server report any denial before the pong.

// publishDenial precedes the subject in the error of a message that a server has discarded.
const publishDenial = "Publish to "

// denial returns the last error of the connection if that explains a missing response, and
// otherwise nil. The error must either deny the subscription to responses, or deny one of the
// subjects and differ from known, which was the last error before the request.
func (r *remote) denial(known error, subjects ...string) error {
	err := r.nc.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return nil
	}
	text := err.Error()
	if strings.Contains(text, `Subscription to "`+cmp.Or(r.nc.Opts.InboxPrefix, nats.InboxPrefix)) {
		return err
	}
	isNamed := func(subject string) bool { return strings.Contains(text, publishDenial+strconv.Quote(subject)) }
	if err != known && slices.ContainsFunc(subjects, isNamed) {
		return err
	}
	return nil
}

// findDenial returns an error if the server denies a message of the commit, or its response.
func (d *delivery) findDenial() error {
	r := d.bucket.remote
	subjects := make([]string, len(d.messages))
	for i, m := range d.messages {
		subjects[i] = m.Subject
	}
	if denied := r.denial(d.known, subjects...); denied != nil {
		return denied
	}
	if last := r.nc.LastError(); last == d.known || !errors.Is(last, nats.ErrPermissionViolation) {
		return nil
	}
	return r.provokeDenial(subjects) // the denial of another call may have replaced this one
}

// provokeDenial sends a probe to each subject, and returns the error if the server denies one.
func (r *remote) provokeDenial(subjects []string) error {
	probes := make([]*nats.Msg, len(subjects))
	for i, subject := range subjects {
		probes[i] = newProbe(subject)
	}
	return r.findDenialOf(r.life, probes...)
}

// findDenialOf publishes messages, and returns the error if the server denies one. That takes one
// round trip, because the server reports a denial before it responds to a ping.
func (r *remote) findDenialOf(ctx context.Context, messages ...*nats.Msg) error {
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	if !r.nc.IsConnected() || r.probing.LockContext(ctx) != nil {
		return nil
	}
	defer r.probing.Unlock()
	known := r.nc.LastError()
	subjects := make([]string, len(messages))
	for i, m := range messages {
		subjects[i] = m.Subject
		_ = r.nc.PublishMsg(m)
	}
	_ = r.nc.FlushWithContext(ctx) // without a response there is no denial either
	return r.denial(known, subjects...)
}

// deniedError returns the error of a commit that has had no response, and for which a denial was
// found. The commit is certainly not written only if publishing was denied, on the connection over
// which the commit was sent. If the subscription to responses was denied, or the client has
// reconnected since, the outcome is unknown.
func (d *delivery) deniedError(denial error) error {
	sameConnection := d.bucket.remote.nc.Stats().Reconnects == d.reconnects
	if sameConnection && strings.Contains(denial.Error(), publishDenial) {
		return d.bucket.notWritten(denial)
	}
	return d.unknown(denial)
}
