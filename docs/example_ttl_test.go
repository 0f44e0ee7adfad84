package docs_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/revkv/kv"
)

func expireKey(ctx context.Context, b *kv.Bucket) error {
	if _, err := b.PutString(ctx, "code", "4711", kv.KeyTTL(100*time.Millisecond)); err != nil {
		return err
	}
	time.Sleep(200 * time.Millisecond)
	_, err := b.Get(ctx, "code")
	fmt.Println(err) // matches kv.ErrKeyNotFound
	return nil
}

func Example_expiry() {
	ctx := context.Background()
	db := kv.New()
	defer db.Close()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "logins"})
	if err != nil {
		log.Fatal(err)
	}
	if err := expireKey(ctx, b); err != nil {
		log.Fatal(err)
	}
	// Output:
	// kv: get "code" in bucket "logins": key not found
}
