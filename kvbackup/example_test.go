package kvbackup_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func Example() {
	ctx := context.Background()
	root := must(os.MkdirTemp("", "kvbackup"))
	defer os.RemoveAll(root)
	db := must(kv.Open(filepath.Join(root, "data")))
	defer db.Close()
	repo := filepath.Join(root, "backups")

	backup, err := kvbackup.Start(db, repo, kvbackup.Options{Keep: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	defer backup.Close() // saves a last point

	shop := must(db.CreateBucket(ctx, kv.Config{Bucket: "shop"}))
	must(shop.PutString(ctx, "price.tea", "4.50"))
	beforeDeploy := must(backup.Save(ctx))
	must(shop.PutString(ctx, "price.tea", "0.00"))

	dir := filepath.Join(root, "restored")
	must(kvbackup.Restore(ctx, repo, beforeDeploy, dir))
	restored := must(kv.OpenReadOnly(dir))
	defer restored.Close()
	old := must(restored.Bucket(ctx, "shop"))
	fmt.Printf("%s\n", must(old.Get(ctx, "price.tea")).Value)
	// Output: 4.50
}

func ExampleOpen() {
	ctx := context.Background()
	root := must(os.MkdirTemp("", "kvbackup"))
	defer os.RemoveAll(root)
	db := must(kv.Open(filepath.Join(root, "data")))
	defer db.Close()
	repo := filepath.Join(root, "backups")
	backup := must(kvbackup.Start(db, repo, kvbackup.Options{Keep: 24 * time.Hour}))
	defer backup.Close()
	shop := must(db.CreateBucket(ctx, kv.Config{Bucket: "shop"}))
	must(shop.PutString(ctx, "price.tea", "4.50"))
	beforeDeploy := must(backup.Save(ctx))
	must(shop.PutString(ctx, "price.tea", "0.00"))

	saved, _, err := kvbackup.Open(ctx, repo, beforeDeploy)
	if err != nil {
		log.Fatal(err)
	}
	defer saved.Close()
	old := must(saved.Bucket(ctx, "shop"))
	for _, c := range must(shop.ChangesFrom(ctx, ">", old)) {
		fmt.Printf("%s was %s, and is %s\n", c.Now.Key, c.Before.Value, c.Now.Value)
	}
	// Output: price.tea was 4.50, and is 0.00
}
