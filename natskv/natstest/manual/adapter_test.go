package manual

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A sessions has what the storage interfaces of web frameworks and caches need. It need not copy
// its arguments, even if the framework reuses their memory, as Fiber does. To bound a cache, set
// Evict.
type sessions struct{ b *kv.Bucket }

// openSessions sets DeleteMarkerTTL, or each deleted session would leave a marker for good.
func openSessions(ctx context.Context, db *kv.DB) (sessions, error) {
	b, err := db.EnsureBucket(ctx, kv.Config{Bucket: "sessions", DeleteMarkerTTL: time.Minute})
	return sessions{b}, err
}

// keyOf encodes any string as a key. Hexadecimal keeps the order and the prefixes of binary keys,
// and the letter in front makes the empty key valid. For text, textkey.Encode gives keys that an
// operator can read.
func keyOf(id string) string { return "k" + hex.EncodeToString([]byte(id)) }

// find takes ErrInvalidKey for "not found". A client can send an ID that is too long for a key, and
// no such key exists.
func (s sessions) find(ctx context.Context, id string) (value []byte, found bool, err error) {
	e, err := s.b.Get(ctx, keyOf(id))
	if errors.Is(err, kv.ErrKeyNotFound) || errors.Is(err, kv.ErrInvalidKey) {
		return nil, false, nil
	}
	return e.Value, err == nil, err
}

// save translates "forever" and a past deadline, because KeyTTL accepts only a positive duration. A
// write without KeyTTL also removes an earlier deadline of the key.
func (s sessions) save(ctx context.Context, id string, value []byte, expires time.Time) (err error) {
	switch ttl := time.Until(expires); {
	case expires.IsZero(): // forever
		_, err = s.b.Put(ctx, keyOf(id), value)
	case ttl > 0:
		_, err = s.b.Put(ctx, keyOf(id), value, kv.KeyTTL(ttl))
	default: // the deadline has passed
		_, err = s.b.Delete(ctx, keyOf(id))
	}
	return err
}

// requireSession checks the value of a session. An empty one means that it does not exist.
func requireSession(t *testing.T, s sessions, id, want string) {
	t.Helper()
	value, found, err := s.find(t.Context(), id)
	require.NoError(t, err)
	require.Equal(t, want != "", found)
	require.Equal(t, want, string(value))
}

func TestSessionStoreTakesAnyID(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		s, err := openSessions(t.Context(), db)
		require.NoError(t, err)
		for _, id := range []string{"", "a b", "*", "a..b", "\x00\xff", strings.Repeat("x", 1000)} {
			requireSession(t, s, id, "")
			require.NoError(t, s.save(t.Context(), id, []byte("cart"), time.Time{}))
			requireSession(t, s, id, "cart")
		}
		tooLong := strings.Repeat("x", kv.MaxKeyLength)
		requireSession(t, s, tooLong, "")
		require.ErrorIs(t, s.save(t.Context(), tooLong, nil, time.Time{}), kv.ErrInvalidKey)
	})
}

func TestSessionStoreExpiresSessionsAndTheirMarkers(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		s, err := openSessions(t.Context(), db)
		require.NoError(t, err)
		for id, expires := range map[string]time.Time{"forever": {}, "hour": time.Now().Add(time.Hour), "past": time.Now()} {
			require.NoError(t, s.save(t.Context(), id, []byte("old"), time.Now().Add(time.Minute)))
			require.NoError(t, s.save(t.Context(), id, []byte("cart"), expires))
		}
		requireSession(t, s, "past", "")
		time.Sleep(59 * time.Minute)
		requireSession(t, s, "hour", "cart")
		time.Sleep(2 * time.Minute)
		requireSession(t, s, "hour", "")
		requireSession(t, s, "forever", "cart")
		require.Equal(t, 1, status(t, s.b).Values)
	})
}
