package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"

	"github.com/revkv/kv"
)

// rollBack returns the matching keys to their state at a revision, and skips those whose history is
// too short, as "kv revert --partial" does.
func rollBack(ctx context.Context, b *kv.Bucket, pattern string, revision uint64) error {
	if revision == 0 {
		return errors.New("the bucket was empty then, so every key would be deleted")
	}
	changes, err := b.ChangesSince(ctx, pattern, revision)
	if trimmed, ok := errors.AsType[*kv.TrimmedError](err); ok {
		fmt.Println("take these keys from a backup:", trimmed.Keys)
	} else if err != nil {
		return err
	}
	for batch := range slices.Chunk(changes, 1000) { // the longest batch of a cluster
		var ops []kv.Op
		for _, c := range batch {
			ops = append(ops, c.Revert())
		}
		if _, err := b.Apply(ctx, ops...); err != nil {
			return err // kv.ErrRevisionMismatch: a key has changed again, so retry
		}
	}
	return nil
}

func Example_partialRollback() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "shop", History: 2})
	if err != nil {
		log.Fatal(err)
	}
	put := func(key, value string) uint64 {
		revision, err := b.PutString(ctx, key, value)
		if err != nil {
			log.Fatal(err)
		}
		return revision
	}
	put("price.milk", "2")
	good := put("price.tea", "3")
	put("price.milk", "0")
	put("price.tea", "0")
	put("price.tea", "-1") // trims the good value

	if err := rollBack(ctx, b, "price.>", good); err != nil {
		log.Fatal(err)
	}
	for e, err := range b.Entries(ctx, ">") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(e.Key, string(e.Value))
	}
	// Output:
	// take these keys from a backup: [price.tea]
	// price.milk 2
	// price.tea -1
}
