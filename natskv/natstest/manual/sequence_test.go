package manual

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

func TestSequenceHasNoGaps(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{MaxValueSize: 10})
		require.ErrorIs(t, recipes.PlaceOrder(t.Context(), b, "a very long order"), kv.ErrValueTooLarge)
		orders := []string{"tea", "coffee", "milk"}
		var customers sync.WaitGroup
		for _, order := range orders {
			customers.Go(func() { assert.NoError(t, recipes.PlaceOrder(t.Context(), b, order)) })
		}
		customers.Wait()
		assert.ElementsMatch(t, orders, values(t, b, "order.*"))
		assert.Equal(t, []string{"3"}, values(t, b, "orders"))
	})
}
