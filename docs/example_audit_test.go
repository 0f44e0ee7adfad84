package docs_test

import (
	"context"
	"fmt"
	"log"

	"github.com/revkv/kv"
)

func by(author string) kv.WriteOption {
	return kv.Headers(map[string][]string{"Author": {author}})
}

// Headers record who wrote each revision.
func Example_audit() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings", History: kv.MaxHistory})

	if _, err := b.PutString(ctx, "limit", "100", by("ann")); err != nil {
		log.Fatal(err)
	}
	deleted, err := b.Delete(ctx, "limit", by("bob"))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := b.UndoWith(ctx, "limit", deleted, by("cy")); err != nil {
		log.Fatal(err)
	}
	history, err := b.History(ctx, "limit")
	if err != nil {
		log.Fatal(err)
	}
	for _, e := range history {
		fmt.Printf("%d %s %q by %s\n", e.Revision, e.Operation, e.Value, e.Headers["Author"][0])
	}
	// Output:
	// 1 PUT "100" by ann
	// 2 DELETE "" by bob
	// 3 PUT "100" by cy
}
