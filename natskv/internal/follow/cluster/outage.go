package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A leaf node is a server that forwards the requests of its clients to a cluster, its hub. While
// the hub is away, the leaf node keeps its clients connected, and reports that their requests have
// no responders. Returning that error would make calls fail at once in an outage, whereas they wait
// if the connection itself is interrupted. But the same error can also be permanent, as with a
// wrong JetStream domain.
//
// So after such an error, an open database polls the account info until JetStream responds, and
// then repeats the request. If JetStream responds but the request keeps finding no responder, the
// call fails. A database that is still opening has never seen JetStream respond, so it waits only
// briefly, and only if it names a domain.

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

// awaitService is called when a request has found no responder for the nth time. It returns nil
// when the request should be sent again.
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
