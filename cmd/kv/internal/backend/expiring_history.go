package backend

import (
	"context"

	"github.com/revkv/kv"
)

// ExpiresWithHistory reports whether the older values of a key are gone once it has expired. In a
// plain bucket, nats-server expires only the newest revision.
func ExpiresWithHistory(b Bucket) bool {
	remote, isRemote := b.(*Remote)
	return !isRemote || !remote.keepsHistory() || remote.isServed() || remote.isDatabase
}

// WouldExpirePermanentValue reports whether a key has a permanent value, which a write with a TTL
// would remove with its history when it expires. On a server it reads the key only if the bucket
// has a history, and [Remote.HistoryNote] would be silent about it.
func WouldExpirePermanentValue(ctx context.Context, b Bucket, key string) bool {
	remote, isRemote := b.(*Remote)
	if isRemote && (!remote.keepsHistory() || !remote.isServed() || remote.isDatabase) {
		return false
	}
	e, err := b.GetOrMarker(ctx, key) // the write reports its own errors
	return err == nil && e.Operation == kv.Put && e.Expires.IsZero()
}
