package docs_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
)

func watchOrders(ctx context.Context, b *kv.Bucket, ready chan struct{}, show func(key string, value []byte)) error {
	w, err := b.Watch(ctx, "orders.*")
	if err != nil {
		return err
	}
	defer w.Stop()
	for event, err := range w.Events(ctx) { // until ctx is done
		if err != nil {
			return err
		}
		if event.CaughtUp {
			close(ready) // the initial state is complete
			continue
		}
		show(event.Key, event.Value)
	}
	return nil
}

func TestWatcherGetsReadyInEachRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := kvtest.NewBucket(t, kv.Config{})
		run := func(value string) (shown []string) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ready := make(chan struct{})
			ended := make(chan error, 1)
			show := func(_ string, value []byte) { shown = append(shown, string(value)) }
			go func() { ended <- watchOrders(ctx, b, ready, show) }()
			<-ready
			examplePut(ctx, b, "orders.1", value)
			synctest.Wait()
			cancel()
			require.ErrorIs(t, <-ended, context.Canceled)
			return shown
		}
		require.Equal(t, []string{"cancelled"}, run("cancelled"))
		require.Equal(t, []string{"cancelled", "paid"}, run("paid"))
		_, err := b.Delete(t.Context(), "orders.1")
		require.NoError(t, err)
		require.Equal(t, []string{"", "new"}, run("new"))
	})
}
