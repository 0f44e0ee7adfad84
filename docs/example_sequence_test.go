package docs_test

import (
	"context"
	"fmt"
	"log"
	"strconv"

	"github.com/revkv/kv"
)

// nextNumber returns the next number of a sequence. No other transaction gets it, also after a crash.
func nextNumber(tx *kv.Tx, sequence string) (n int, err error) {
	err = tx.Edit(sequence, func(last kv.Entry) ([]byte, error) {
		n, _ = strconv.Atoi(string(last.Value)) // 0 if there is none yet
		n++
		return strconv.AppendInt(nil, int64(n), 10), nil
	})
	return n, err
}

// Orders get unique numbers that rise. If an order cannot be written, its number is free again, so none is missing.
func Example_sequence() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "shop"})
	if err != nil {
		log.Fatal(err)
	}
	for _, order := range []string{"tea", "coffee"} {
		_, err := b.Transact(ctx, func(tx *kv.Tx) error {
			n, err := nextNumber(tx, "orders")
			if err != nil {
				return err
			}
			return tx.Create(fmt.Sprintf("order.%08d", n), []byte(order))
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	for e, err := range b.Entries(ctx, "order.*") {
		fmt.Println(e.Key, string(e.Value), err)
	}
	// Output:
	// order.00000001 tea <nil>
	// order.00000002 coffee <nil>
}
