package seam

// RemoteOf returns the [Remote] of a *kv.DB, or of the database of a *kv.Bucket. It returns nil for
// a local database.
var RemoteOf func(dbOrBucket any) any
