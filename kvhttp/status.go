package kvhttp

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"

	"github.com/revkv/kv"
)

// Status returns the HTTP status for an error of package kv, and 200 for nil.
//
//	400  the key, an option or the configuration is invalid
//	403  the bucket is a replica, which is read-only
//	404  the key has no value, or the bucket does not exist
//	409  the revision is trimmed from the history, or is in the future
//	412  the key exists, or is at another revision
//	413  the value or the bucket would be too large
//	501  the bucket is on a cluster, which does not support the write
//	503  the disk is full, the database is closed or read-only, the request was cancelled, or
//	     concurrent writes have prevented the commit ([kv.ErrConflict]); the client can retry
//	504  the write may have been applied ([kv.ErrOutcomeUnknown]); retry only with a condition
//	500  any other error
func Status(err error) int {
	if err == nil {
		return http.StatusOK
	}
	if e, ok := errors.AsType[*requestError](err); ok {
		return e.status
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return http.StatusRequestEntityTooLarge
	}
	if e, ok := errors.AsType[*kv.BucketError](err); ok && e.Err == errors.ErrUnsupported {
		return http.StatusNotImplemented
	}
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	switch {
	case is(kv.ErrOutcomeUnknown):
		return http.StatusGatewayTimeout
	case is(kv.ErrInvalidKey, kv.ErrInvalidPattern, kv.ErrInvalidOption, kv.ErrInvalidConfig, kv.ErrInvalidBucketName, kv.ErrHistoryTooLarge):
		return http.StatusBadRequest
	case is(io.ErrUnexpectedEOF): // a truncated request body
		return http.StatusBadRequest
	case is(kv.ErrKeyExists, kv.ErrRevisionMismatch):
		return http.StatusPreconditionFailed
	case is(kv.ErrKeyNotFound, kv.ErrBucketNotFound, kv.ErrBucketDeleted):
		return http.StatusNotFound
	case is(kv.ErrHistoryTrimmed, kv.ErrFutureRevision):
		return http.StatusConflict
	case is(kv.ErrValueTooLarge, kv.ErrBucketFull):
		return http.StatusRequestEntityTooLarge
	case is(kv.ErrReplica):
		return http.StatusForbidden
	case is(kv.ErrNotWritten, kv.ErrConflict, kv.ErrReadOnly, kv.ErrClosed, context.Canceled, context.DeadlineExceeded):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

// Reject returns an error with which [Handler.BeforeWrite] chooses the status of its response, and
// which [Status] maps to that status. A status outside of 400 to 599 becomes 500.
func Reject(status int, message string) error {
	const lastErrorStatus = 599
	if status < http.StatusBadRequest || status > lastErrorStatus {
		status = http.StatusInternalServerError
	}
	return &requestError{status, message}
}

// A requestError is an error of the HTTP layer, as opposed to one of the bucket.
type requestError struct {
	status  int
	message string
}

func (e *requestError) Error() string { return e.message }

var (
	errNotModified   = &requestError{http.StatusNotModified, "not modified"}
	errPartialPut    = &requestError{http.StatusBadRequest, "Content-Range is not supported, since a PUT replaces the whole value"}
	errMethod        = &requestError{http.StatusMethodNotAllowed, "method not allowed"}
	errReadOnly      = &requestError{http.StatusMethodNotAllowed, "method not allowed: the handler is read-only"}
	errBodyTimeout   = &requestError{http.StatusRequestTimeout, "timed out reading the body"}
	errModified      = &requestError{http.StatusPreconditionFailed, "the value was modified after the date of If-Unmodified-Since"}
	errNoValue       = &requestError{http.StatusPreconditionFailed, "If-Match: * requires a value, but the key has none"}
	errForeignTag    = &requestError{http.StatusPreconditionFailed, "If-Match is not an ETag of this bucket"}
	errStaleTag      = &requestError{http.StatusPreconditionFailed, "If-Match is not the current ETag of this resource"}
	errWeakTag       = &requestError{http.StatusPreconditionFailed, "If-Match has a weak ETag, as a proxy that compresses makes it: send the tag without W/"}
	errCodedTag      = &requestError{http.StatusPreconditionFailed, "If-Match has an ETag to which a proxy has appended its compression, such as -gzip: send the tag without that suffix"}
	errContentCoding = &requestError{http.StatusUnsupportedMediaType, "unsupported Content-Encoding: use gzip or none"}
	errNoCondition   = &requestError{http.StatusPreconditionRequired, "If-Match is required, or for a new key If-None-Match: *"}
	errNoFlush       = &requestError{http.StatusInternalServerError, "cannot stream events: the ResponseWriter cannot flush; a middleware that wraps it needs the method Unwrap or Flush"}
)
