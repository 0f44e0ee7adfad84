// Shop sets and prints the price of an item. It is the program of docs/tutorial.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: shop item [price]")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, item string, args []string) (err error) {
	// Open the database, and create it on the first run.
	db, err := kv.Open("data")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()

	// A bucket is a named set of keys. This one keeps three revisions of each key.
	shop, err := db.CreateBucket(ctx, kv.Config{Bucket: "shop", History: 3})
	if err != nil {
		return err
	}

	// Back up the changes every second, and once more in Close.
	backup, err := kvbackup.Start(db, "backups", kvbackup.Options{Keep: 24 * time.Hour})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, backup.Close()) }()

	key := "price." + item
	if len(args) > 0 {
		if _, err := shop.Put(ctx, key, []byte(args[0])); err != nil {
			return err
		}
	}

	entry, err := shop.Get(ctx, key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		fmt.Println(item, "has no price")
		return nil
	}
	if err != nil {
		return err
	}
	fmt.Printf("%s costs %s (revision %d)\n", item, entry.Value, entry.Revision)
	return nil
}
