package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/revkv/kv"
)

// openShop runs the steps of the guide in a directory.
func openShop(ctx context.Context, dir string, steps ...func(context.Context, *kv.Bucket) error) error {
	db, err := kv.Open(dir) // or kv.New(), in memory
	if err != nil {
		return err
	}
	defer db.Close()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "shop", History: 10})
	if err != nil {
		return err
	}
	for _, step := range steps {
		if err := step(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

func putAndGet(ctx context.Context, b *kv.Bucket) error {
	if _, err := b.Put(ctx, "price.tea", []byte("3.50")); err != nil {
		return err
	}
	e, err := b.Get(ctx, "price.tea")
	if err != nil {
		return err
	}
	fmt.Printf("%s is %s at revision %d\n", e.Key, e.Value, e.Revision)
	return nil
}

func deleteAndGet(ctx context.Context, b *kv.Bucket) error {
	if _, err := b.Delete(ctx, "price.tea"); err != nil {
		return err
	}
	if _, err := b.Get(ctx, "price.tea"); errors.Is(err, kv.ErrKeyNotFound) {
		fmt.Println("tea has no price")
	} else if err != nil {
		return err
	}
	return nil
}

func printHistory(ctx context.Context, b *kv.Bucket) error {
	history, err := b.History(ctx, "price.tea")
	if err != nil {
		return err
	}
	for _, e := range history {
		fmt.Printf("%d %s %q\n", e.Revision, e.Operation, e.Value)
	}
	return nil
}

func Example_basics() {
	dir, err := os.MkdirTemp("", "shop")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := openShop(context.Background(), dir, putAndGet, deleteAndGet, printHistory); err != nil {
		fmt.Println(err)
	}
	// Output:
	// price.tea is 3.50 at revision 1
	// tea has no price
	// 1 PUT "3.50"
	// 2 DELETE ""
}
