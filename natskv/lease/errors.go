package lease

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/jserr"
)

// An error is a conflict, permanent, transient or none of these. Acquire and renewals also retry
// the last class, but calls that promise not to wait return it.

var errSlow = errors.New("the response took longer than the TTL")

// isPermanent reports whether a request will keep failing until an operator intervenes.
func isPermanent(err error) bool {
	if err == nil || jserr.IsConflict(err) {
		return false
	}
	api, ok := errors.AsType[*jetstream.APIError](err)
	if ok && api.Code == http.StatusBadRequest { // such as a size limit, or a sealed stream
		return true
	}
	return isAny(err,
		errNoLease, errShortBucketTTL, errBucketFull, errBucketDeleted,
		jetstream.ErrInvalidKey, nats.ErrMaxPayload, nats.ErrConnectionClosed,
		nats.ErrPermissionViolation, nats.ErrAuthorization,
		kv.ErrReadOnly, kv.ErrReplica, kv.ErrCorrupt,
	) || describes(err, kv.ErrReadOnly.Error()) || describes(err, kv.ErrReplica.Error())
}

var (
	errShortBucketTTL = errors.New("the TTL of the bucket is too short")
	errBucketFull     = errors.New("the bucket is full")
	errBucketDeleted  = fmt.Errorf("%w: it has been deleted", jetstream.ErrBucketNotFound)
)

// isFull reports whether a write was rejected because of the bucket's MaxBytes.
func isFull(err error) bool { return describes(err, "maximum bytes exceeded") }

// isTransient reports whether a request has failed as it does during an outage or an election.
func isTransient(err error) bool {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && api.Code == http.StatusServiceUnavailable {
		return !isFull(err)
	}
	return hasNoStream(err) || isAny(err,
		errSlow, context.DeadlineExceeded, nats.ErrTimeout,
		nats.ErrDisconnected, nats.ErrConnectionReconnecting, nats.ErrReconnectBufExceeded)
}

// hasNoStream reports whether a request has not reached the bucket. The bucket has been deleted, or
// its server is starting or stopping.
func hasNoStream(err error) bool {
	return isNotFound(err) || isAny(err, nats.ErrNoResponders, jetstream.ErrNoStreamResponse)
}

// isNotFound reports whether a server does not know the bucket.
func isNotFound(err error) bool {
	return isAny(err, jetstream.ErrStreamNotFound, jetstream.ErrBucketNotFound, kv.ErrBucketNotFound)
}

// describes reports whether a server has described an error with the given text. Servers use one
// code for all failures of their store.
func describes(err error, text string) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && strings.Contains(api.Description, text)
}

func isAny(err error, causes ...error) bool {
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// after adds the error of the last request to the error of a context.
func after(ctxErr, last error) error {
	if last == nil || last == ErrHeld || last == ctxErr {
		return ctxErr
	}
	return fmt.Errorf("%w, after %w", ctxErr, last)
}
