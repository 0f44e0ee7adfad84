package manual

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

// runAgain runs a program twice, after all keys were deleted, and then concurrently with itself.
func runAgain(t *testing.T, db *kv.DB, program func() error) {
	t.Helper()
	require.NoError(t, program(), "first run")
	require.NoError(t, program(), "second run")
	names, err := db.BucketNames(t.Context())
	require.NoError(t, err)
	for _, name := range names {
		b, err := db.Bucket(t.Context(), name)
		require.NoError(t, err)
		for key, err := range b.Keys(t.Context(), ">") {
			require.NoError(t, err)
			require.NoError(t, errOf(b.Delete(t.Context(), key)))
		}
	}
	require.NoError(t, program(), "run without its keys")
	var runs sync.WaitGroup
	for range 4 {
		runs.Go(func() { assert.NoError(t, program(), "concurrent run") })
	}
	runs.Wait()
}

func TestRecipesAreSafeToCopy(t *testing.T) {
	for name, program := range map[string]func(context.Context, *kv.DB, *kv.Bucket) error{
		"queue": func(ctx context.Context, _ *kv.DB, b *kv.Bucket) error {
			q := recipes.NewQueue(b)
			if _, err := q.Create(ctx, "job."+rand.Text(), recipes.Job{}); err != nil {
				return err
			}
			j, err := q.Take(ctx)
			if err != nil {
				return err
			}
			return q.Done(ctx, j)
		},
		"index": func(ctx context.Context, _ *kv.DB, b *kv.Bucket) error {
			return recipes.NewDirectory(b).Save(ctx, "ann", recipes.Person{Address: "ann@example.com"})
		},
		"sequence": func(ctx context.Context, _ *kv.DB, b *kv.Bucket) error { return recipes.PlaceOrder(ctx, b, "tea") },
		"audit": func(ctx context.Context, _ *kv.DB, b *kv.Bucket) error {
			revision, err := b.PutString(ctx, "setting.limit", "100")
			if err != nil {
				return err
			}
			if err = recipes.RevertSettings(ctx, b, revision, "ann"); errors.Is(err, kv.ErrRevisionMismatch) {
				return nil // as the recipe says
			}
			return err
		},
		"lock": func(ctx context.Context, db *kv.DB, _ *kv.Bucket) error {
			return withLock(ctx, db, func(ctx context.Context, _ uint64) error { return ctx.Err() })
		},
		"sessions": func(ctx context.Context, _ *kv.DB, b *kv.Bucket) error {
			token := rand.Text()
			return errors.Join(recipes.LogIn(ctx, b, token, "ann"), recipes.Use(ctx, b, token), recipes.LogOut(ctx, b, token))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inThreePlaces(t, func(t *testing.T, db *kv.DB) {
				b := bucket(t, db, kv.Config{History: kv.MaxHistory})
				runAgain(t, db, func() error { return program(t.Context(), db, b) })
			})
		})
	}
}
