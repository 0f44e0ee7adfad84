package kv_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/revkv/kv"
)

// This is the program at the top of the README.
func Example() {
	ctx := context.Background()
	db := kv.New() // in memory; kv.Open(dir) returns a durable database, which needs Close
	b := check(db.CreateBucket(ctx, kv.Config{Bucket: "settings", History: 3}))

	red := check(b.Put(ctx, "color", []byte("red"))) // returns the revision
	check(b.Update(ctx, "color", []byte("blue"), red))
	_, err := b.Update(ctx, "color", []byte("green"), red) // compare-and-swap
	fmt.Println("stale update rejected:", errors.Is(err, kv.ErrRevisionMismatch))

	check(b.Revert(ctx, "color", red))
	fmt.Printf("color is %s\n", check(b.Get(ctx, "color")).Value)
	for _, e := range check(b.History(ctx, "color")) {
		fmt.Printf("revision %d: %s\n", e.Revision, e.Value)
	}
	// Output:
	// stale update rejected: true
	// color is red
	// revision 1: red
	// revision 2: blue
	// revision 3: red
}

func check[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}
