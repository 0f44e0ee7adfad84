package natskv

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// ErrUnknownOption is returned for options that nats.go 1.56 does not have. The call does nothing.
// The error also matches errors.ErrUnsupported.
var ErrUnknownOption = errors.New("unknown option")

// An UnsupportedError reports a feature that needs a server, such as a mirror. It matches
// errors.ErrUnsupported. The call has changed nothing.
type UnsupportedError struct {
	What string // "Mirror of bucket \"B\"", "backup", ...
	Why  string
	Err  error // errors.ErrUnsupported, or ErrUnknownOption
}

func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("natskv: %s: %v: %s", e.What, e.Err, e.Why)
}

// Unwrap returns Err, and errors.ErrUnsupported if that is another error.
func (e *UnsupportedError) Unwrap() []error {
	if e.Err == errors.ErrUnsupported {
		return []error{e.Err}
	}
	return []error{e.Err, errors.ErrUnsupported}
}

// unsupported returns an UnsupportedError.
func unsupported(what, why string) error {
	return &UnsupportedError{What: what, Why: why, Err: errors.ErrUnsupported}
}

// Error codes of a server that several errors share, and that the client has no names for. Any other code stands
// next to its description.
const (
	codeInvalidJSON      jetstream.ErrorCode = 10025
	codeInvalidConfig    jetstream.ErrorCode = 10052
	codeMessageDelete    jetstream.ErrorCode = 10057
	codeStoreFailed      jetstream.ErrorCode = 10077
	codeRollup           jetstream.ErrorCode = 10111
	codeNegativeReplicas jetstream.ErrorCode = 10133
)

func apiError(status int, code jetstream.ErrorCode, description string) *jetstream.APIError {
	return &jetstream.APIError{Code: status, ErrorCode: code, Description: description}
}

var errInvalidPattern = fmt.Errorf("%w: %s", jetstream.ErrInvalidKey, "key cannot be empty and must be a valid NATS subject")

// The errors of the client if a server rejects the TTL of a write.
var (
	errTTLDisabled = published(apiError(400, 10166, "per-message TTL is disabled"))
	errTTLInvalid  = published(apiError(400, 10165, "invalid per-message TTL"))
)

// A foreignError is the error of the client, and also matches the cause from the engine.
type foreignError struct {
	nats   error
	engine error
}

func (e *foreignError) Error() string   { return e.nats.Error() }
func (e *foreignError) Unwrap() []error { return []error{e.nats, e.engine} }

// published returns the error of the client for a rejected write. Its text begins with "nats: "
// twice, as in the client.
func published(api *jetstream.APIError) error { return fmt.Errorf("nats: %w", api) }

// errorText returns the text of an error, or "".
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return apiErrorOf(writeError(err)).Description
}

// A translation is an error of the engine and one of the client that mean the same.
type translation struct{ engine, client error }

// translations work in both directions. The first match counts.
var translations = []translation{
	{kv.ErrKeyNotFound, jetstream.ErrKeyNotFound},
	{kv.ErrInvalidKey, jetstream.ErrInvalidKey},
	{kv.ErrInvalidPattern, errInvalidPattern},
	{kv.ErrOverlappingPatterns, &nats.APIError{
		Code: 400, ErrorCode: nats.ErrorCode(jetstream.JSErrCodeOverlappingFilterSubjects),
		Description: "consumer subject filters cannot overlap",
	}},
	{kv.ErrValueTooLarge, published(jetstream.ErrStreamMessageExceedsMaximum.APIError())},
	{kv.ErrBucketFull, published(apiError(503, codeStoreFailed, "maximum bytes exceeded"))},
	{kv.ErrClosed, nats.ErrConnectionClosed},
}

// causes only translate errors of the client. In the other direction, the details depend on the call.
var causes = []translation{
	{kv.ErrRevisionMismatch, jetstream.ErrKeyRevisionMismatch}, // which matches ErrKeyExists too
	{kv.ErrKeyExists, jetstream.ErrKeyExists},
	{kv.ErrInvalidOption, jetstream.ErrInvalidOption},
	{kv.ErrInvalidBucketName, jetstream.ErrInvalidBucketName},
	{kv.ErrBucketNotFound, jetstream.ErrBucketNotFound},
	{kv.ErrBucketExists, jetstream.ErrBucketExists},
	{kv.ErrHistoryTooLarge, jetstream.ErrHistoryTooLarge},
	{kv.ErrInvalidConfig, invalidStream("")},
	{errors.ErrUnsupported, errTTLInvalid},
	{errors.ErrUnsupported, errTTLDisabled},
}

// Cause returns the sentinel of package kv that an error of the client stands for, such as [kv.ErrKeyNotFound]. It returns
// other errors unchanged.
func Cause(err error) error {
	for _, t := range slices.Concat(causes, translations) {
		if errors.Is(err, t.client) {
			return t.engine
		}
	}
	return err
}

// clientError returns the error of the client for one of the engine, which may be nil. Each call has its own for a missing
// bucket. A name that is too long counts as missing.
func clientError(err, missing error) error {
	if err == nil {
		return nil
	}
	for _, t := range translations {
		if errors.Is(err, t.engine) {
			return t.client
		}
	}
	if errors.Is(err, kv.ErrBucketNotFound) || errors.Is(err, kv.ErrBucketDeleted) || errors.Is(err, kv.ErrInvalidBucketName) {
		return cmp.Or(missing, err)
	}
	return err
}

// watchError is clientError for watches, and for calls that the client implements with one.
func watchError(err error) error { return clientError(err, nats.ErrStreamNotFound) }

// writeError is clientError for writes.
func writeError(err error) error {
	if errors.Is(err, kv.ErrReadOnly) {
		return &foreignError{published(apiError(503, codeStoreFailed, err.Error())), err}
	}
	stale, ok := errors.AsType[*kv.RevisionError](err)
	if !ok {
		return clientError(err, nil)
	}
	err = published(apiError(400, jetstream.JSErrCodeStreamWrongLastSequence, fmt.Sprint("wrong last sequence: ", stale.Newest)))
	if errors.Is(stale, kv.ErrKeyExists) {
		return fmt.Errorf("%w: key exists", err)
	}
	return fmt.Errorf("%w: %w", err, jetstream.ErrKeyRevisionMismatch)
}

// describe puts an operation in front of an error, unless that is nil.
func describe(err *error, format string, args ...any) {
	if *err != nil {
		*err = fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), *err)
	}
}
