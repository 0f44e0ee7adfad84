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
)

const key = "lock"

// Lock waits until no other client holds the lock, and returns the fencing token.
func Lock(ctx context.Context, b jetstream.KeyValue, client string) (fence uint64, err error) {
	for {
		revision, err := b.Create(ctx, key, []byte(client))
		if !errors.Is(err, jetstream.ErrKeyExists) {
			return revision, err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// Unlock releases the lock, unless it has expired and another client holds it.
func Unlock(ctx context.Context, b jetstream.KeyValue, fence uint64) error {
	err := b.Delete(ctx, key, jetstream.LastRevision(fence))
	if errors.Is(err, jetstream.ErrKeyExists) {
		return nil
	}
	return err
}
