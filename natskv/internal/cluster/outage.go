package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A leaf node keeps its clients connected while its hub is away, and reports that their requests have
// no responders. Calls then wait, as for an interrupted connection.

const (
	outagePause = 200 * time.Millisecond

	// maxUnserved is how often a request may find no responder if that can be permanent, as with a
	// wrong domain, or an account that imports only a part of the API.
	maxUnserved = 25
)

// isUnserved reports whether no server has received a request.
func isUnserved(err error) bool {
	return errors.Is(err, nats.ErrNoResponders) || errors.Is(err, jetstream.ErrJetStreamNotEnabled)
}

// isOpening reports whether JetStream has yet to respond for the first time.
func (r *remote) isOpening() bool { return r.db == nil }

// awaitService follows a request that was unserved for the nth time. It returns nil when the request
// should be sent again.
func (r *remote) awaitService(ctx context.Context, cause error, n int) error {
	if r.isOpening() {
		return r.awaitDomain(ctx, cause, n)
	}
	if n > maxUnserved {
		return cause
	}
	for _, b := range r.served() { // notices may have been lost, and the hub may return with other streams
		b.suspectReplacement()
	}
	for {
		if err := r.pause(ctx, outagePause); err != nil {
			return err
		}
		if _, err := request(ctx, r, "INFO", firstTimeout, r.js.AccountInfo); !isUnserved(err) {
			return nil
		}
	}
}

// awaitDomain is awaitService for a new database, which cannot tell an outage from a wrong address.
func (r *remote) awaitDomain(ctx context.Context, cause error, n int) error {
	domain := r.js.Options().Domain
	if domain == "" {
		return cause
	}
	if n <= maxUnserved && r.pause(ctx, outagePause) == nil {
		return nil
	}
	return fmt.Errorf("%w: the domain %q does not exist, or the leaf node has lost its hub", cause, domain)
}
