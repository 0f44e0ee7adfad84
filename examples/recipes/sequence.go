package recipes

import (
	"context"
	"fmt"
	"strconv"

	"github.com/revkv/kv"
)

// NextNumber returns the next number of a sequence. No other transaction gets it, also after a
// crash.
//
// Call it in the transaction that uses the number, so that the sequence has no gaps. If the counter
// is deleted or rolled back, numbers repeat.
func NextNumber(tx *kv.Tx, sequence string) (n int, err error) {
	err = tx.Edit(sequence, func(last kv.Entry) ([]byte, error) {
		n, _ = strconv.Atoi(string(last.Value)) // 0 if there is none yet
		n++
		return strconv.AppendInt(nil, int64(n), 10), nil
	})
	return n, err
}

// PlaceOrder stores an order under the next number.
func PlaceOrder(ctx context.Context, b *kv.Bucket, order string) error {
	_, err := b.Transact(ctx, func(tx *kv.Tx) error {
		n, err := NextNumber(tx, "orders")
		if err != nil {
			return err
		}
		return tx.Create(fmt.Sprintf("order.%08d", n), []byte(order))
	})
	return err
}
