package recipes

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
)

var ErrTooManyRequests = errors.New("too many requests")

// Admit counts a request. Each admitted request is a write, so if the counters need not survive a
// restart or be shared, keep them in memory. On a cluster, Edit alone would confirm each rejection
// at the server, one round trip after the other. Get needs none, unless the database has
// FreshReads.
func Admit(ctx context.Context, b *kv.Bucket, user string, perMinute int) error {
	key := textkey.Join("requests", user)
	cached, _ := b.Get(ctx, key) // after an error, Edit decides
	if n, _ := strconv.Atoi(string(cached.Value)); n >= perMinute {
		return ErrTooManyRequests
	}
	_, err := b.Edit(ctx, key, func(old kv.Entry) ([]byte, error) {
		n, _ := strconv.Atoi(string(old.Value)) // 0 in a new window
		if n >= perMinute {
			return nil, ErrTooManyRequests // Edit writes nothing, and returns this error
		}
		return strconv.AppendInt(nil, int64(n+1), 10), nil
	}, kv.KeyTTL(time.Minute), kv.KeepTTL())
	return err
}
