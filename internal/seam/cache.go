package seam

import (
	"context"

	"github.com/revkv/kv/store"
)

// These functions are for a [Remote] that keeps its replicas in a store, as a cache.
var (
	// OpenCached is NewRemote with a backend, which the database owns even after an error.
	OpenCached func(remote any, backend store.Backend) (db any, err error)

	// Stored returns the replicas that OpenCached has found, by name. Like new ones, they are hidden
	// until Publish, and closing one before then deletes it. Either removes it from the result.
	Stored func(db any) map[string]any

	// LoadStored reads the log of such a replica. Until then, only Source and Close can be called.
	LoadStored func(ctx context.Context, replica any) error
)
