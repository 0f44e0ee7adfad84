package manual

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

func TestFollowerResumesAndResyncs(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{})
		f := &recipes.Follower{Values: map[string]string{}}
		requireAfterRun := func(want map[string]string) {
			running, stop := context.WithCancel(ctx)
			done := make(chan error)
			go func() { done <- f.Run(running, b) }()
			synctest.Wait()
			stop()
			require.ErrorIs(t, <-done, context.Canceled)
			require.Equal(t, want, f.Values)
		}
		put(t, b, "color", "red")
		put(t, b, "size", "XL")
		requireAfterRun(map[string]string{"color": "red", "size": "XL"})

		put(t, b, "color", "blue")
		f.Values["size"] = "kept" // a resync would replace this
		requireAfterRun(map[string]string{"color": "blue", "size": "kept"})

		_, err := b.Erase(ctx, "size", 3)
		require.NoError(t, err)
		requireAfterRun(map[string]string{"color": "blue"})
	})
}
