package diskcheck

import "github.com/revkv/kv/store"

// Directory returns the absolute path of a file store, or "" for another backend. Package filestore
// sets it when it is initialized.
var Directory func(backend store.Backend) string

// Buckets is backend.Buckets for a caller that does not modify the configurations, which a file
// store then need not copy. Package filestore sets it too.
var Buckets func(backend store.Backend) ([]store.Bucket, error)
