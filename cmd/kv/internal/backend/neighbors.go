package backend

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// ValueBefore implements [Bucket].
func (b Local) ValueBefore(ctx context.Context, e kv.Entry) []byte {
	before, _ := b.GetAt(ctx, e.Key, e.Revision-1)
	return before.Value
}

// ValueBefore implements [Bucket].
func (b *Remote) ValueBefore(ctx context.Context, e kv.Entry) []byte {
	history, _ := b.History(ctx, e.Key)
	return ValueBefore(history, e)
}

// ValueBefore returns the value that precedes an entry in the history of its key, or nil.
func ValueBefore(history []kv.Entry, e kv.Entry) []byte {
	for _, before := range slices.Backward(history) {
		if before.Revision < e.Revision {
			return before.Value
		}
	}
	return nil
}

// SupersededAt implements [Bucket].
func (b Local) SupersededAt(ctx context.Context, e kv.Entry) (time.Time, error) {
	if e.Delta == 0 {
		return time.Time{}, nil
	}
	history, err := b.History(ctx, e.Key)
	for _, next := range history {
		if next.Revision > e.Revision {
			return next.Created, nil
		}
	}
	return time.Time{}, err
}

// SupersededAt implements [Bucket]. It reads one message, because History would need the permission
// to create a consumer.
func (b *Remote) SupersededAt(ctx context.Context, e kv.Entry) (time.Time, error) {
	next, err := b.stream.GetMsg(ctx, e.Revision+1, jetstream.WithGetMsgSubject(b.filter(e.Key)))
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	return next.Time, nil
}
