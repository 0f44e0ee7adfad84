package seam

import "context"

type decodeKey struct{}

// AsDatabase marks a call of natskv.OpenReplica whose copy shows a bucket as natskv.OpenCluster does,
// and not as a plain client: see package onserver.
func AsDatabase(ctx context.Context) context.Context {
	return context.WithValue(ctx, decodeKey{}, true)
}

// IsDatabase reports whether ctx comes from [AsDatabase].
func IsDatabase(ctx context.Context) bool { return ctx != nil && ctx.Value(decodeKey{}) != nil }
