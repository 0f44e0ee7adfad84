package docs_test

import (
	"context"
	"fmt"
	"log"

	"github.com/revkv/kv"
)

// A job names itself in a header, so that "kv revert --by" can undo its writes.
func Example_job() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "shop", History: 10})
	key, value := "price.tea", []byte("0")

	_, err := b.Put(ctx, key, value, kv.Headers(map[string][]string{"Job": {"sweeper"}}))
	if err != nil {
		log.Fatal(err)
	}

	e, err := b.Get(ctx, key)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(e.Headers)
	// Output: map[Job:[sweeper]]
}
