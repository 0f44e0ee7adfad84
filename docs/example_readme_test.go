package docs_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/revkv/kv"
)

// The short examples of the README.
func Example_readme() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings", History: 3})
	examplePut(ctx, b, "color", "red", "color", "blue", "todo.1", "write docs")

	history, err := b.History(ctx, "color") // oldest first
	if err != nil {
		log.Fatal(err)
	}
	_, err = b.Revert(ctx, "color", history[0].Revision) // puts "red" again, as a new revision
	if err != nil {
		log.Fatal(err)
	}

	_, err = b.PutString(ctx, "session.ann", "token", kv.KeyTTL(30*time.Minute))
	if err != nil {
		log.Fatal(err)
	}

	_, err = b.Transact(ctx, func(tx *kv.Tx) error {
		item, err := tx.Get("todo.1")
		if err != nil {
			return err
		}
		if err := tx.Delete("todo.1"); err != nil {
			return err
		}
		return tx.Create("done.1", item.Value)
	})
	if err != nil {
		log.Fatal(err)
	}

	w, err := b.Watch(ctx, "session.*")
	if err != nil {
		log.Fatal(err)
	}
	defer w.Stop()
	for event, err := range w.Events(ctx) {
		if err != nil || event.CaughtUp {
			break // without this, the loop continues with live changes
		}
		fmt.Println(event.Operation, event.Key, string(event.Value))
	}

	for e, err := range b.Entries(ctx, ">") {
		fmt.Println(e.Key, string(e.Value), err)
	}
	// Output:
	// PUT session.ann token
	// color red <nil>
	// done.1 write docs <nil>
	// session.ann token <nil>
}
