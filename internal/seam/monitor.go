package seam

import (
	"context"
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

// Logging is a [Remote] that has the logger of its database. That of an older natskv does not.
type Logging interface {
	Logger() *slog.Logger
}
