package seam

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// Monitored is a [Remote] that reports its health. That of an older natskv does not.
type Monitored interface {
	// Ping implements kv.DB.Ping.
	Ping(ctx context.Context) error
	// OpenBuckets returns the *kv.Bucket of each published replica. It makes no request.
	OpenBuckets(ctx context.Context) ([]any, error)
}

// Synced is the origin of a bucket of a [Monitored].
type Synced interface {
	// LastSynced implements kv.Bucket.LastSynced. It makes no request.
	LastSynced() time.Time
}

// Fed is an origin that tells when its cache has stopped advancing for good. That of an older natskv
// does not.
type Fed interface {
	// Feed returns a context that is cancelled, with the cause, after the last change of the cache.
	Feed() context.Context
}

// ErrFeedEnded matches the error of a follower that has applied the last change of such a cache.
var ErrFeedEnded = errors.New("the cache no longer advances")

// Logging is a [Remote] that has the logger of its database. That of an older natskv does not.
type Logging interface {
	Logger() *slog.Logger
}
