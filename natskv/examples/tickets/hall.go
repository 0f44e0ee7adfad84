package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/revkv/kv"
)

const seats = 100

var errSoldOut = errors.New("sold out")

// A hall is a bucket in which each seat is either free or on one ticket.
//
//	opened
//	free.seat-003
//	ticket.ORDER1   seat-001
//	ticket.ORDER2   seat-002
type hall struct{ bucket *kv.Bucket }

// openHall opens the bucket. The first process to do so creates the seats.
func openHall(ctx context.Context, db *kv.DB) (*hall, error) {
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "hall"})
	if err != nil {
		return nil, err
	}
	h := &hall{b}
	return h, h.once(ctx, "opened", func(tx *kv.Tx) (value string, err error) {
		for i := range seats {
			if err := tx.Put(fmt.Sprintf("free.seat-%03d", i+1), nil); err != nil {
				return "", err
			}
		}
		return "", nil
	})
}

// sell puts the first free seat on the ticket of an order.
func (h *hall) sell(ctx context.Context, order string) error {
	return h.once(ctx, "ticket."+order, func(tx *kv.Tx) (seat string, err error) {
		for key, err := range tx.Keys("free.*", kv.Limit(1)) {
			if err != nil {
				return "", err
			}
			return key[len("free."):], tx.Delete(key)
		}
		return "", errSoldOut
	})
}

// once runs f in a transaction that also stores its result in a key, unless the key exists. On a
// cluster, the outcome of a commit can be unknown. The key makes it safe to try again.
func (h *hall) once(ctx context.Context, key string, f func(*kv.Tx) (string, error)) error {
	for {
		_, err := h.bucket.Transact(ctx, func(tx *kv.Tx) error {
			if _, err := tx.Get(key); !errors.Is(err, kv.ErrKeyNotFound) {
				return err
			}
			value, err := f(tx)
			if err != nil {
				return err
			}
			return tx.PutString(key, value)
		})
		if !errors.Is(err, kv.ErrOutcomeUnknown) || ctx.Err() != nil {
			return err
		}
	}
}

// audit returns the number of tickets, or an error unless each seat occurs exactly once.
func (h *hall) audit(ctx context.Context) (tickets int, err error) {
	_, err = h.bucket.Transact(ctx, func(tx *kv.Tx) error {
		tickets = 0
		count := map[string]int{}
		for e, err := range tx.Entries("ticket.*") {
			if err != nil {
				return err
			}
			tickets++
			count[string(e.Value)]++
		}
		for key, err := range tx.Keys("free.*") {
			if err != nil {
				return err
			}
			count[key[len("free."):]]++
		}
		for seat, n := range count {
			if n > 1 {
				return fmt.Errorf("%s occurs %d times", seat, n)
			}
		}
		if len(count) != seats {
			return fmt.Errorf("the hall has %d seats, not %d", len(count), seats)
		}
		return nil
	})
	return tickets, err
}
