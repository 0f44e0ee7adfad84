package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/revkv/kv"
)

// A cache stays within its size by evicting the entries that were written longest ago.
func Example_cache() {
	ctx, db := context.Background(), kv.New()
	cache, err := db.EnsureBucket(ctx, kv.Config{Bucket: "cache", MaxBytes: 1 << 20, Evict: true})
	if err != nil {
		log.Fatal(err)
	}
	for i := range 5000 {
		if _, err := cache.Put(ctx, fmt.Sprint("page.", i), make([]byte, 1000)); err != nil {
			log.Fatal(err)
		}
	}
	status, err := cache.Status(ctx)
	fmt.Println("full:", status.Bytes > 1_040_000 && status.Bytes <= 1<<20, "markers:", status.Markers, err)
	_, err = cache.Get(ctx, "page.0")
	fmt.Println("oldest evicted:", errors.Is(err, kv.ErrKeyNotFound))
	_, err = cache.Get(ctx, "page.4999")
	fmt.Println("newest kept:", err == nil)
	// Output:
	// full: true markers: 0 <nil>
	// oldest evicted: true
	// newest kept: true
}
