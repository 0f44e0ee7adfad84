package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/revkv/kv"
)

// A ledger is a bucket with payments. Each payment has a receipt, adds to the balance of an
// account, and increments the number of receipts. One transaction writes all three, so they always agree.
//
//	account.ann        50
//	receipt.00000001   ann 20
//	receipt.00000002   ann 30
//	receipts           2
//	run                1         during a run: the number of its first receipt
type ledger struct{ bucket *kv.Bucket }

// A receipt confirms a payment of a customer.
type receipt struct {
	number   int
	customer string
	amount   int
}

func (r receipt) key() string { return fmt.Sprintf("receipt.%08d", r.number) }

func (r receipt) String() string {
	return fmt.Sprintf("receipt %d: %s has paid %d", r.number, r.customer, r.amount)
}

func openLedger(ctx context.Context, db *kv.DB) (*ledger, error) {
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "ledger"})
	return &ledger{b}, err
}

// pay takes a payment. If it returns no error, the payment is durable. It can be called
// concurrently.
func (l *ledger) pay(ctx context.Context, customer string, amount int) (r receipt, err error) {
	_, err = l.bucket.Transact(ctx, func(tx *kv.Tx) error {
		last, err := increase(tx, "receipts", 1)
		if err != nil {
			return err
		}
		if _, err := increase(tx, "account."+customer, amount); err != nil {
			return err
		}
		r = receipt{last, customer, amount}
		return tx.Create(r.key(), fmt.Appendf(nil, "%s %d", customer, amount))
	})
	return r, err
}

// increase adds to the number of a key, which is 0 if the key is missing, and returns the sum.
func increase(tx *kv.Tx, key string, by int) (sum int, err error) {
	err = tx.Edit(key, func(old kv.Entry) ([]byte, error) {
		sum, err = parse(old)
		sum += by
		return []byte(strconv.Itoa(sum)), err
	})
	return sum, err
}

// parse returns the number of an entry, or 0 if that has no value.
func parse(e kv.Entry) (int, error) {
	if len(e.Value) == 0 {
		return 0, nil
	}
	return strconv.Atoi(string(e.Value))
}

// number returns the number of a key, or 0 if the key is missing.
func (l *ledger) number(ctx context.Context, key string) (int, error) {
	e, err := l.bucket.Get(ctx, key)
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
		return 0, err
	}
	return parse(e)
}

// begin records the start of a run. If the previous run was killed, begin returns the number of its
// first receipt, and otherwise 0.
func (l *ledger) begin(ctx context.Context) (killed int, err error) {
	killed, err = l.number(ctx, "run")
	if err != nil {
		return 0, err
	}
	last, err := l.number(ctx, "receipts")
	if err != nil {
		return 0, err
	}
	_, err = l.bucket.PutString(ctx, "run", strconv.Itoa(last+1))
	return killed, err
}

// end records the end of the run.
func (l *ledger) end(ctx context.Context) error {
	_, err := l.bucket.Delete(ctx, "run")
	return err
}

// audit returns all receipts. It returns an error if one is missing or they do not match the
// accounts. It reads in a transaction, so that concurrent payments cause no mismatch.
func (l *ledger) audit(ctx context.Context) (receipts []receipt, err error) {
	_, err = l.bucket.Transact(ctx, func(tx *kv.Tx) error {
		receipts, err = auditSnapshot(tx)
		return err
	})
	return receipts, err
}

func auditSnapshot(tx *kv.Tx) (receipts []receipt, err error) {
	owed, accounts := map[string]int{}, map[string]int{}
	for e, err := range tx.Entries("receipt.*") { // in order of key, so in order of number
		if err != nil {
			return nil, err
		}
		r := receipt{number: len(receipts) + 1}
		if _, err := fmt.Sscan(string(e.Value), &r.customer, &r.amount); err != nil {
			return nil, fmt.Errorf("%s: %w", e.Key, err)
		}
		if e.Key != r.key() {
			return nil, fmt.Errorf("%s is missing", r.key())
		}
		owed[r.customer] += r.amount
		receipts = append(receipts, r)
	}
	for e, err := range tx.Entries("account.*") {
		if err != nil {
			return nil, err
		}
		customer := strings.TrimPrefix(e.Key, "account.")
		if accounts[customer], err = strconv.Atoi(string(e.Value)); err != nil {
			return nil, fmt.Errorf("%s: %w", e.Key, err)
		}
	}
	count, err := tx.Get("receipts")
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
		return nil, err
	}
	last, err := parse(count)
	if err == nil && (last != len(receipts) || fmt.Sprint(owed) != fmt.Sprint(accounts)) {
		err = fmt.Errorf("%d receipts for %v, the last being %d, and accounts with %v", len(receipts), owed, last, accounts)
	}
	return receipts, err
}
