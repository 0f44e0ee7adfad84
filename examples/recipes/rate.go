package recipes

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
)

var errTooManyRequests = errors.New("too many requests")

// LimitRate rejects the requests of a user who is over the limit. userOf identifies the user of a request.
func LimitRate(b *kv.Bucket, perMinute int, userOf func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch err := admit(r.Context(), b, userOf(r), perMinute); {
		case err == nil:
			next.ServeHTTP(w, r)
		case errors.Is(err, errTooManyRequests):
			http.Error(w, err.Error(), http.StatusTooManyRequests)
		default:
			http.Error(w, "the request could not be counted", http.StatusServiceUnavailable)
		}
	})
}

// admit counts a request. Each admitted request is a write, so if the counters need not survive a
// restart or be shared, keep them in memory. On a cluster, Edit alone would confirm each rejection
// at the server, one round trip after the other. Get needs none, unless the database has
// FreshReads.
func admit(ctx context.Context, b *kv.Bucket, user string, perMinute int) error {
	key := textkey.Join("requests", user)
	cached, _ := b.Get(ctx, key) // after an error, Edit decides
	if n, _ := strconv.Atoi(string(cached.Value)); n >= perMinute {
		return errTooManyRequests
	}
	_, err := b.Edit(ctx, key, func(old kv.Entry) ([]byte, error) {
		n, _ := strconv.Atoi(string(old.Value)) // 0 in a new window
		if n >= perMinute {
			return nil, errTooManyRequests // Edit writes nothing, and returns this error
		}
		return strconv.AppendInt(nil, int64(n+1), 10), nil
	}, kv.KeyTTL(time.Minute), kv.KeepTTL())
	return err
}
