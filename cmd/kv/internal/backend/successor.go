package backend

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// SupersededAt returns when the next kept revision of the key of an entry was created, or the zero
// time if there is none.
func SupersededAt(ctx context.Context, b Bucket, e kv.Entry) (time.Time, error) {
	if remote, ok := b.(*Remote); ok {
		return remote.supersededAt(ctx, e)
	}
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

// supersededAt reads one message. History would need the permission to create a consumer.
func (b *Remote) supersededAt(ctx context.Context, e kv.Entry) (time.Time, error) {
	next, err := b.stream.GetMsg(ctx, e.Revision+1, jetstream.WithGetMsgSubject(b.filter(e.Key)))
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	return next.Time, nil
}
