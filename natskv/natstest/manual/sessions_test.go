package manual

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

func TestSessionsLeaveNothingBehind(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{})
		idle, busy := rand.Text(), rand.Text()
		require.NoError(t, recipes.LogIn(ctx, b, idle, "ann"))
		require.NoError(t, recipes.LogIn(ctx, b, busy, "bob"))
		for range 3 {
			time.Sleep(9 * time.Minute)
			require.NoError(t, recipes.Use(ctx, b, busy))
		}
		require.ErrorIs(t, recipes.Use(ctx, b, idle), recipes.ErrLoggedOut)
		require.NoError(t, recipes.LogOut(ctx, b, busy))
		require.ErrorIs(t, recipes.Use(ctx, b, busy), recipes.ErrLoggedOut)

		synctest.Sleep(2 * time.Minute)
		require.Zero(t, status(t, b).Values)
	})
}
