package manual

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

func TestAuditTrailNamesEachAuthor(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{History: kv.MaxHistory, DeleteMarkerTTL: time.Hour})
		put(t, b, "setting.limit", "100", recipes.By("ann"))
		deleted, err := b.Delete(ctx, "setting.limit", recipes.By("bob"))
		require.NoError(t, err)
		require.NoError(t, errOf(b.UndoWith(ctx, "setting.limit", deleted, recipes.By("cy"))))
		put(t, b, "setting.limit", "200", recipes.By("dan"))
		put(t, b, "audit.0", "raised the limit")
		require.NoError(t, recipes.RevertSettings(ctx, b, 1, "eve"))

		history, err := b.History(ctx, "setting.limit")
		require.NoError(t, err)
		var trail []string
		for _, e := range history {
			trail = append(trail, fmt.Sprintf("%s%s", e.Value, e.Headers["Author"]))
		}
		assert.Equal(t, []string{"100[ann]", "[bob]", "100[cy]", "200[dan]", "100[eve]"}, trail)
		assert.Equal(t, []string{"raised the limit", "reverted to 1"}, values(t, b, "audit.*"))
	})
}
