package manual

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// nextNumber returns the next number of a sequence. No other transaction gets it, also after a crash.
//
// Call it in the transaction that uses the number, so that the sequence has no gaps. If the counter
// is deleted or rolled back, numbers repeat.
func nextNumber(tx *kv.Tx, sequence string) (n int, err error) {
	err = tx.Edit(sequence, func(last kv.Entry) ([]byte, error) {
		n, _ = strconv.Atoi(string(last.Value)) // 0 if there is none yet
		n++
		return strconv.AppendInt(nil, int64(n), 10), nil
	})
	return n, err
}

func placeOrder(ctx context.Context, b *kv.Bucket, order string) error {
	_, err := b.Transact(ctx, func(tx *kv.Tx) error {
		n, err := nextNumber(tx, "orders")
		if err != nil {
			return err
		}
		return tx.Create(fmt.Sprintf("order.%08d", n), []byte(order))
	})
	return err
}

func TestSequenceHasNoGaps(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{MaxValueSize: 10})
		require.ErrorIs(t, placeOrder(t.Context(), b, "a very long order"), kv.ErrValueTooLarge)
		orders := []string{"tea", "coffee", "milk"}
		var customers sync.WaitGroup
		for _, order := range orders {
			customers.Go(func() { assert.NoError(t, placeOrder(t.Context(), b, order)) })
		}
		customers.Wait()
		assert.ElementsMatch(t, orders, values(t, b, "order.*"))
		assert.Equal(t, []string{"3"}, values(t, b, "orders"))
	})
}
