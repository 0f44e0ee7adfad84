package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/revkv/kv"
)

func putEvicting(ctx context.Context, cache *kv.Bucket, key string, value []byte) error {
	for {
		_, err := cache.Put(ctx, key, value)
		if !errors.Is(err, kv.ErrBucketFull) {
			return err
		}
		status, err := cache.Status(ctx)
		if err != nil {
			return err
		}
		oldestTenth := status.Oldest + (status.Newest-status.Oldest)/10
		if _, err := cache.Erase(ctx, ">", oldestTenth); err != nil {
			return err
		}
	}
}

// A cache stays within its size by erasing the entries that were written longest ago.
func Example_cache() {
	ctx, db := context.Background(), kv.New()
	cache, err := db.EnsureBucket(ctx, kv.Config{Bucket: "cache", MaxBytes: 1 << 20, MaxValueSize: 64 << 10})
	if err != nil {
		log.Fatal(err)
	}
	for i := range 5000 {
		if err := putEvicting(ctx, cache, fmt.Sprint("page.", i), make([]byte, 1000)); err != nil {
			log.Fatal(err)
		}
	}
	status, err := cache.Status(ctx)
	fmt.Println("nearly full:", status.Bytes > 900_000 && status.Bytes <= 1<<20, "markers:", status.Markers, err)
	_, err = cache.Get(ctx, "page.0")
	fmt.Println("oldest evicted:", errors.Is(err, kv.ErrKeyNotFound))
	_, err = cache.Get(ctx, "page.4999")
	fmt.Println("newest kept:", err == nil)
	// Output:
	// nearly full: true markers: 0 <nil>
	// oldest evicted: true
	// newest kept: true
}
