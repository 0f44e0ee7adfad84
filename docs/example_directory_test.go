package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/revkv/kv"
)

func Example_directory() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "revkv")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	start := func() error {
		db, err := kv.Open(dir) // creates the directory if necessary
		if err != nil {
			return err
		}
		defer db.Close()
		b, err := db.EnsureBucket(ctx, kv.Config{Bucket: "program"}) // created on the first start
		if err != nil {
			return err
		}
		e, err := b.Get(ctx, "starts")
		if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
			return err
		}
		starts := append(e.Value, '#')
		if _, err := b.Update(ctx, "starts", starts, e.Revision); err != nil { // returns after the fsync
			return err
		}
		fmt.Println("start", len(starts))
		return nil
	}
	for range 2 {
		if err := start(); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// start 1
	// start 2
}
