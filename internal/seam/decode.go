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

type backupKey struct{}

// ForBackup marks a call of natskv.OpenReplica whose copy only feeds a backup. That copy records all
// settings of its stream, and writes nothing while the bucket is idle.
func ForBackup(ctx context.Context) context.Context {
	return context.WithValue(ctx, backupKey{}, true)
}

// IsForBackup reports whether ctx comes from [ForBackup].
func IsForBackup(ctx context.Context) bool { return ctx != nil && ctx.Value(backupKey{}) != nil }
