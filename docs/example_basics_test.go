package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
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

func countSale(ctx context.Context, b *kv.Bucket) error {
	_, err := b.Edit(ctx, "sold.tea", func(old kv.Entry) ([]byte, error) {
		n, _ := strconv.Atoi(string(old.Value)) // 0 if the key has no value
		return []byte(strconv.Itoa(n + 1)), nil
	})
	if err != nil {
		return err
	}
	return nil
}

func updatePrice(ctx context.Context, b *kv.Bucket) error {
	seen, err := b.PutString(ctx, "price.tea", "3.60") // the form shows this revision
	if err != nil {
		return err
	}
	if _, err := b.PutString(ctx, "price.tea", "3.70"); err != nil { // a colleague saves first
		return err
	}
	_, err = b.Update(ctx, "price.tea", []byte("3.80"), seen)
	if conflict, ok := errors.AsType[*kv.RevisionError](err); ok {
		fmt.Printf("not saved: you saw revision %d, but the newest is %d\n", conflict.Wanted, conflict.Newest)
	} else if err != nil {
		return err
	}
	return nil
}

func listTea(ctx context.Context, b *kv.Bucket) error {
	for e, err := range b.Entries(ctx, "*.tea") {
		if err != nil {
			return err
		}
		fmt.Println(e.Key, string(e.Value))
	}
	return nil
}

func addCustomer(ctx context.Context, b *kv.Bucket) error {
	key := textkey.Encode("ann@example.com")
	if _, err := b.PutString(ctx, key, "Ann"); err != nil {
		return err
	}
	fmt.Println(key)
	return nil
}

func Example_basics() {
	dir, err := os.MkdirTemp("", "shop")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	err = openShop(context.Background(), dir,
		putAndGet, deleteAndGet, printHistory, countSale, updatePrice, listTea, addCustomer)
	if err != nil {
		fmt.Println(err)
	}
	// Output:
	// price.tea is 3.50 at revision 1
	// tea has no price
	// 1 PUT "3.50"
	// 2 DELETE ""
	// not saved: you saw revision 4, but the newest is 5
	// price.tea 3.70
	// sold.tea 1
	// ann=40example.com
}
