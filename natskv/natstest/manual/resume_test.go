package manual

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A follower is state that is derived from a bucket, with the position up to which it is complete.
type follower struct {
	values   map[string]string
	position string // empty at first; store it together with the values
}

// run follows a bucket from the position of f. It assumes that keys do not expire, or that the
// bucket has limit markers.
func (f *follower) run(ctx context.Context, b *kv.Bucket) error {
	w, err := b.Watch(ctx, ">", kv.Resume(f.position))
	if errors.Is(err, kv.ErrPositionLost) { // changes were missed: resync
		clear(f.values)
		f.position = ""
		w, err = b.Watch(ctx, ">")
	}
	if err != nil {
		return err
	}
	defer w.Stop()
	for {
		event, err := w.Next(ctx)
		if err != nil {
			return err
		}
		if event.CaughtUp {
			continue
		}
		if event.Operation == kv.Put {
			f.values[event.Key] = string(event.Value)
		} else {
			delete(f.values, event.Key)
		}
		f.position = b.Position(event.Revision)
	}
}

func TestFollowerResumesAndResyncs(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{})
		f := &follower{values: map[string]string{}}
		requireAfterRun := func(want map[string]string) {
			running, stop := context.WithCancel(ctx)
			done := make(chan error)
			go func() { done <- f.run(running, b) }()
			synctest.Wait()
			stop()
			require.ErrorIs(t, <-done, context.Canceled)
			require.Equal(t, want, f.values)
		}
		put(t, b, "color", "red")
		put(t, b, "size", "XL")
		requireAfterRun(map[string]string{"color": "red", "size": "XL"})

		put(t, b, "color", "blue")
		f.values["size"] = "kept" // a resync would replace this
		requireAfterRun(map[string]string{"color": "blue", "size": "kept"})

		_, err := b.Erase(ctx, "size", 3)
		require.NoError(t, err)
		requireAfterRun(map[string]string{"color": "blue"})
	})
}
