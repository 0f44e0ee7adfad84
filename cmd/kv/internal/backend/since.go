package backend

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// FirstSince implements [Bucket].
func (b Local) FirstSince(ctx context.Context, t time.Time) (uint64, error) {
	before, err := b.RevisionAt(ctx, t.Add(-time.Nanosecond))
	if errors.Is(err, kv.ErrHistoryTrimmed) { // the clock was set back
		return 1, nil
	}
	return max(before, 1), err
}

// FirstSince implements [Bucket]. It bisects the revisions, so that it downloads only a few older
// messages.
func (b *Remote) FirstSince(ctx context.Context, t time.Time) (uint64, error) {
	state := b.stream.CachedInfo().State
	low, high := max(state.FirstSeq, 1), state.LastSeq+1
	for low < high {
		middle := low + (high-low)/2
		next, err := b.stream.GetMsg(ctx, middle, jetstream.WithGetMsgSubject(b.filter(">")))
		switch {
		case errors.Is(err, jetstream.ErrMsgNotFound):
			high = middle
		case ctx.Err() != nil:
			return 0, ctx.Err()
		case err != nil: // the watch needs other permissions, and reports its own errors
			return low, nil
		case next.Time.Before(t):
			low = next.Sequence + 1
		default:
			high = middle
		}
	}
	return low, nil
}
