package manual

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

func TestPagingContinuesAfterADeletedKey(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{})
		for i := range 5 {
			put(t, b, fmt.Sprint("order.", i), "tea")
		}
		require.NoError(t, errOf(b.Delete(t.Context(), "order.1")))
		keys, err := recipes.Page(t.Context(), b, "order.1", 2)
		require.NoError(t, err)
		require.Equal(t, []string{"order.2", "order.3"}, keys)
	})
}

func TestRenameLeavesTheHistoryUnderTheOldName(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{History: 5})
		put(t, b, "old", "1")
		put(t, b, "old", "2", recipes.By("editor"))
		put(t, b, "taken", "3")
		require.ErrorIs(t, recipes.Rename(ctx, b, "old", "taken"), kv.ErrKeyExists)
		require.ErrorIs(t, recipes.Rename(ctx, b, "old", "old"), kv.ErrKeyExists)
		require.NoError(t, recipes.Rename(ctx, b, "old", "new"))
		require.ErrorIs(t, recipes.Rename(ctx, b, "old", "new"), kv.ErrKeyNotFound)
		require.NoError(t, recipes.Rename(ctx, b, "taken", "without-headers"))

		e, err := b.Get(ctx, "new")
		require.NoError(t, err)
		require.Equal(t, "2", string(e.Value))
		require.Equal(t, []string{"editor"}, e.Headers["Author"])
		history, err := b.History(ctx, "old")
		require.NoError(t, err)
		require.Len(t, history, 3)
	})
}

func TestRenamedKeyStillExpires(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{})
		put(t, b, "old", "1", kv.KeyTTL(time.Hour))
		old, err := b.Get(ctx, "old")
		require.NoError(t, err)
		require.NoError(t, recipes.Rename(ctx, b, "old", "new"))
		renamed, err := b.Get(ctx, "new")
		require.NoError(t, err)
		require.WithinDuration(t, old.Expires, renamed.Expires, time.Minute)
	})
}

func TestDeletedKeysAreListedInTheOrderOfDeletion(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{History: 5})
		for _, key := range []string{"b", "a", "rewritten", "purged"} {
			put(t, b, key, "1")
			require.NoError(t, errOf(b.Delete(ctx, key)))
		}
		put(t, b, "rewritten", "2")
		require.NoError(t, errOf(b.Purge(ctx, "purged")))
		keys, err := recipes.DeletedKeys(ctx, b, ">")
		require.NoError(t, err)
		require.Equal(t, []string{"b", "a"}, keys)
	})
}
