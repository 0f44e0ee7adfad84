package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/revkv/kv"
)

var ErrLoggedOut = errors.New("not logged in")

// LogIn starts a session that expires ten minutes after its last use, because each use writes it
// again.
func LogIn(ctx context.Context, b *kv.Bucket, token, user string) error {
	_, err := b.PutString(ctx, token, user, kv.KeyTTL(10*time.Minute))
	return err
}

// Use renews a session, or returns ErrLoggedOut if it has expired or was closed.
func Use(ctx context.Context, b *kv.Bucket, token string) error {
	_, err := b.Edit(ctx, token, func(old kv.Entry) ([]byte, error) {
		if old.Operation != kv.Put { // the key has no value
			return nil, ErrLoggedOut
		}
		return old.Value, nil
	}, kv.KeyTTL(10*time.Minute))
	return err
}

// LogOut closes a session, and removes its history.
func LogOut(ctx context.Context, b *kv.Bucket, token string) error {
	_, err := b.Purge(ctx, token, kv.KeyTTL(time.Minute)) // without a TTL, the marker would stay forever
	return err
}
