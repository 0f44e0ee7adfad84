package manual

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

var errLoggedOut = errors.New("not logged in")

// logIn starts a session that expires ten minutes after its last use, because each use writes it
// again.
func logIn(ctx context.Context, b *kv.Bucket, token, user string) error {
	_, err := b.PutString(ctx, token, user, kv.KeyTTL(10*time.Minute))
	return err
}

func use(ctx context.Context, b *kv.Bucket, token string) error {
	_, err := b.Edit(ctx, token, func(old kv.Entry) ([]byte, error) {
		if old.Operation != kv.Put { // the key has no value
			return nil, errLoggedOut
		}
		return old.Value, nil
	}, kv.KeyTTL(10*time.Minute))
	return err
}

func logOut(ctx context.Context, b *kv.Bucket, token string) error {
	_, err := b.Purge(ctx, token, kv.KeyTTL(time.Minute)) // without a TTL, the marker would stay forever
	return err
}

func TestSessionsLeaveNothingBehind(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{})
		idle, busy := rand.Text(), rand.Text()
		require.NoError(t, logIn(ctx, b, idle, "ann"))
		require.NoError(t, logIn(ctx, b, busy, "bob"))
		for range 3 {
			time.Sleep(9 * time.Minute)
			require.NoError(t, use(ctx, b, busy))
		}
		require.ErrorIs(t, use(ctx, b, idle), errLoggedOut)
		require.NoError(t, logOut(ctx, b, busy))
		require.ErrorIs(t, use(ctx, b, busy), errLoggedOut)

		synctest.Sleep(2 * time.Minute)
		require.Zero(t, status(t, b).Values)
	})
}
