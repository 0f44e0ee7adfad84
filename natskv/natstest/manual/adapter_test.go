package manual

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

// requireSession checks the value of a session. An empty one means that it does not exist.
func requireSession(t *testing.T, s recipes.SessionStore, id, want string) {
	t.Helper()
	value, found, err := s.Find(t.Context(), id)
	require.NoError(t, err)
	require.Equal(t, want != "", found)
	require.Equal(t, want, string(value))
}

func TestSessionStoreTakesAnyID(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		s, err := recipes.OpenSessionStore(t.Context(), db)
		require.NoError(t, err)
		for _, id := range []string{"", "a b", "*", "a..b", "\x00\xff", strings.Repeat("x", 1000)} {
			requireSession(t, s, id, "")
			require.NoError(t, s.Save(t.Context(), id, []byte("cart"), time.Time{}))
			requireSession(t, s, id, "cart")
		}
		tooLong := strings.Repeat("x", kv.MaxKeyLength)
		requireSession(t, s, tooLong, "")
		require.ErrorIs(t, s.Save(t.Context(), tooLong, nil, time.Time{}), kv.ErrInvalidKey)
	})
}

func TestSessionStoreExpiresSessionsAndTheirMarkers(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		s, err := recipes.OpenSessionStore(t.Context(), db)
		require.NoError(t, err)
		for id, expires := range map[string]time.Time{"forever": {}, "hour": time.Now().Add(time.Hour), "past": time.Now()} {
			require.NoError(t, s.Save(t.Context(), id, []byte("old"), time.Now().Add(time.Minute)))
			require.NoError(t, s.Save(t.Context(), id, []byte("cart"), expires))
		}
		requireSession(t, s, "past", "")
		time.Sleep(59 * time.Minute)
		requireSession(t, s, "hour", "cart")
		time.Sleep(2 * time.Minute)
		requireSession(t, s, "hour", "")
		requireSession(t, s, "forever", "cart")
		b, err := db.Bucket(t.Context(), "sessions")
		require.NoError(t, err)
		require.Equal(t, 1, status(t, b).Values)
	})
}
