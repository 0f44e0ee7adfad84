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

// A server never responds to a request that it denies. It reports the denial asynchronously, and
// the client keeps only the last such error. So a missing permission is found after a timeout.

// publishDenial precedes the subject in the error of a message that a server has discarded.
const publishDenial = "Publish to "

// denial returns the last error of the connection if it denies one of the subjects and is newer
// than the error known, or if it denies the subscription to responses.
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

// deniedError returns the error of a commit without a response, given a denial. That proves nothing
// if it concerns the response, or if the commit was sent over an earlier connection.
func (d *delivery) deniedError(denial error) error {
	sameConnection := d.bucket.remote.nc.Stats().Reconnects == d.reconnects
	if sameConnection && strings.Contains(denial.Error(), publishDenial) {
		return d.bucket.notWritten(denial)
	}
	return d.unknown(denial)
}
