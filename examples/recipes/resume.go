package recipes

import (
	"context"
	"errors"

	"github.com/revkv/kv"
)

// A Follower is state that is derived from a bucket, with the position up to which it is complete.
type Follower struct {
	Values   map[string]string
	Position string // empty at first; store it together with the values
}

// Run follows a bucket from the position of f. It assumes that keys do not expire, or that the
// bucket has limit markers.
func (f *Follower) Run(ctx context.Context, b *kv.Bucket) error {
	w, err := f.Resume(ctx, b)
	if err != nil {
		return err
	}
	defer w.Stop()
	for {
		event, err := w.Next(ctx)
		if err != nil {
			return err
		}
		if !event.CaughtUp {
			f.Apply(b, event)
		}
	}
}

// Resume returns a watcher for the changes that f lacks.
func (f *Follower) Resume(ctx context.Context, b *kv.Bucket) (*kv.Watcher, error) {
	w, err := b.Watch(ctx, ">", kv.Resume(f.Position))
	if errors.Is(err, kv.ErrPositionLost) { // changes were missed: resync
		clear(f.Values)
		f.Position = ""
		w, err = b.Watch(ctx, ">")
	}
	return w, err
}

// Apply records a change and its position.
func (f *Follower) Apply(b *kv.Bucket, event kv.Event) {
	if event.Operation == kv.Put {
		f.Values[event.Key] = string(event.Value)
	} else {
		delete(f.Values, event.Key)
	}
	f.Position = b.Position(event.Revision)
}
