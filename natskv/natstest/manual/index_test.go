package manual

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

func TestIndexIsUnique(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{})
		d := recipes.NewDirectory(b)
		require.NoError(t, d.Save(ctx, "ann", recipes.Person{Address: "ann@example.com"}))
		require.NoError(t, d.Save(ctx, "ann", recipes.Person{Address: "ann@example.com"}), "unchanged")
		require.NoError(t, d.Save(ctx, "ann", recipes.Person{Address: "ann@example.org"}))
		require.NoError(t, d.Save(ctx, "bob", recipes.Person{Address: "ann@example.com"}), "the old address is free")
		assert.ErrorIs(t, d.Save(ctx, "cy", recipes.Person{Address: "ann@example.org"}), recipes.ErrAddressTaken)
		assert.Equal(t, []string{"bob", "ann"}, values(t, b, "address.*"))
		assert.Len(t, values(t, b, "person.*"), 2)
	})
}

func TestIndexStaysUniqueAfterAnUndo(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		d := recipes.NewDirectory(bucket(t, db, kv.Config{History: 5}))
		require.NoError(t, d.Save(ctx, "ann", recipes.Person{Address: "old"}))
		require.NoError(t, d.Save(ctx, "ann", recipes.Person{Address: "new"}))
		ann, err := d.Get(ctx, "person.ann")
		require.NoError(t, err)
		require.NoError(t, errOf(d.Undo(ctx, ann.Key, ann.Revision)))

		assert.ErrorIs(t, d.Save(ctx, "bob", recipes.Person{Address: "old"}), recipes.ErrAddressTaken, "its index key is missing")
		assert.NoError(t, d.Save(ctx, "bob", recipes.Person{Address: "new"}), "its index key is stale")
		assert.NoError(t, d.Save(ctx, "ann", recipes.Person{Address: "old"}))
		assert.Equal(t, []string{"bob", "ann"}, values(t, d.Bucket.Bucket, "address.*"))
	})
}
