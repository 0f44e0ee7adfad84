// Package lock is a lock with fencing, on a NATS Key-Value bucket with a TTL.
//
// An expiring lock cannot stop its holder: a client that was paused continues to work although
// another client holds the lock. So each holder gets a fencing token, which is greater than all
// earlier ones, and sends it with its requests. The resource rejects a token below the greatest one
// that it has seen. Package natskv/lease also renews the lock, and notifies a holder that has lost
// it.
package lock

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

const key = "lock"

// Lock waits until no other client holds the lock, and returns the fencing token.
func Lock(ctx context.Context, b jetstream.KeyValue, client string) (fence uint64, err error) {
	for {
		revision, err := b.Create(ctx, key, []byte(client))
		if natskv.Cause(err) != kv.ErrKeyExists {
			return revision, err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// errInFlight is how a replicated bucket rejects a conditional write while another write of the key
// is in progress. That can be the client's own, which has just been acknowledged.
var errInFlight = &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequenceConstant}

// Unlock releases the lock, unless it has expired and another client holds it.
func Unlock(ctx context.Context, b jetstream.KeyValue, fence uint64) error {
	for {
		err := b.Delete(ctx, key, jetstream.LastRevision(fence))
		switch {
		case errors.Is(err, errInFlight):
			time.Sleep(time.Millisecond)
		case natskv.Cause(err) == kv.ErrRevisionMismatch:
			return nil
		default:
			return err
		}
	}
}
