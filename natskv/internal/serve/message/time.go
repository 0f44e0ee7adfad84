package message

import (
	"context"
	"errors"
	"time"

	"github.com/revkv/kv"
)

// RevisionAt is [kv.Bucket.RevisionAt], but returns the likeliest revision if the clock was set back.
// A server does not reject a time for that reason.
func RevisionAt(ctx context.Context, b *kv.Bucket, t time.Time) (uint64, error) {
	revision, err := b.RevisionAt(ctx, t)
	if doubt, ok := errors.AsType[*kv.RevisionError](err); ok && doubt.Err == kv.ErrHistoryTrimmed {
		return doubt.Wanted, nil
	}
	return revision, err
}
