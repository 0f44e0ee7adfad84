package manual

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/lease"
)

func withLock(ctx context.Context, db *kv.DB, work func(ctx context.Context, token uint64) error) error {
	if _, err := db.EnsureBucket(ctx, kv.Config{Bucket: "locks"}); err != nil {
		return err
	}
	b, err := natskv.New(db).KeyValue(ctx, "locks")
	if err != nil {
		return err
	}
	l, err := lease.Acquire(ctx, b, "report", lease.Options{Holder: "node-1"})
	if err != nil {
		return err
	}
	defer l.Release(ctx)
	return work(l.Context(), l.Token()) // the context is cancelled if the lease is lost
}

func TestLockHasOneHolder(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		began := time.Now()
		tokens := make(chan uint64, 2)
		var candidates sync.WaitGroup
		for range cap(tokens) {
			candidates.Go(func() {
				assert.NoError(t, withLock(t.Context(), db, func(ctx context.Context, token uint64) error {
					tokens <- token
					time.Sleep(time.Minute) // several TTLs
					return ctx.Err()
				}))
			})
		}
		candidates.Wait()
		assert.GreaterOrEqual(t, time.Since(began), 2*time.Minute)
		assert.Less(t, <-tokens, <-tokens)
	})
}
