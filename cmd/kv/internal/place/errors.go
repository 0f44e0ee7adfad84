package place

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// keyError returns the error of the engine for one of the client about a key. The revision is the one that
// was expected or asked for.
func (b *Remote) keyError(op, key string, revision uint64, err error) error {
	const ttlDisabled, ttlInvalid = 10166, 10165
	api, answered := errors.AsType[*jetstream.APIError](err)
	switch {
	case errors.Is(err, jetstream.ErrKeyRevisionMismatch), errors.Is(err, jetstream.ErrKeyExists):
		e := &kv.RevisionError{Op: op, Bucket: b.Name(), Key: key, Wanted: revision, Err: kv.ErrRevisionMismatch}
		if op == "create" {
			e.Err = kv.ErrKeyExists
		}
		if answered {
			_, _ = fmt.Sscanf(api.Description, "wrong last sequence: %d", &e.Newest) // some answers have no number
		}
		return e
	case errors.Is(err, jetstream.ErrKeyNotFound), errors.Is(err, jetstream.ErrMsgNotFound):
		return &kv.KeyError{Op: op, Bucket: b.Name(), Key: key, Err: kv.ErrKeyNotFound}
	case errors.Is(err, jetstream.ErrInvalidKey):
		return cmp.Or(kv.CheckKey(key), err)
	case errors.Is(err, nats.ErrMaxPayload):
		err = fmt.Errorf("%w: the server accepts no message of that size", kv.ErrValueTooLarge)
	case !answered:
		return bucketError(op, b.Name(), err)
	case api.ErrorCode == ttlDisabled:
		err = ErrNoTTL
	case api.ErrorCode == ttlInvalid:
		err = fmt.Errorf("%s\nA server needs whole seconds, and at least one.", api.Description)
	default:
		err = errors.New(api.Description)
	}
	return fmt.Errorf("%s %q in bucket %q: %w", op, key, b.Name(), err)
}

// ErrNoTTL means that the configuration of a bucket on a server does not allow keys with a TTL.
var ErrNoTTL = errors.New("per-message TTL is disabled")

// bucketError returns the error of the engine for one of the client about a bucket.
func bucketError(op, name string, err error) error {
	for _, cause := range []struct {
		client, engine error
		reason         string
	}{
		{jetstream.ErrBucketNotFound, kv.ErrBucketNotFound, ""},
		{jetstream.ErrStreamNotFound, kv.ErrBucketNotFound, ""},
		{jetstream.ErrInvalidBucketName, kv.ErrInvalidBucketName, ""},
		{jetstream.ErrBucketExists, kv.ErrBucketExists, "its configuration is another one"},
		{jetstream.ErrHistoryTooLarge, kv.ErrHistoryTooLarge, fmt.Sprintf("the most is %d", kv.MaxHistory)},
	} {
		if errors.Is(err, cause.client) {
			return &kv.BucketError{Op: op, Bucket: name, Reason: cause.reason, Err: cause.engine}
		}
	}
	return unavailable(err)
}

// ErrNoBuckets means that a server answers, but has no buckets, because JetStream is not enabled.
var ErrNoBuckets = errors.New("the server has no buckets: JetStream is not enabled there, or not for this account")

// unavailable explains an error of the connection.
func unavailable(err error) error {
	switch {
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount),
		errors.Is(err, nats.ErrNoResponders):
		return fmt.Errorf("%w (%w)", ErrNoBuckets, err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, nats.ErrTimeout):
		return fmt.Errorf("the server does not answer: %w", err)
	}
	return err
}
