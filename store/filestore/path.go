package filestore

import (
	"github.com/revkv/kv/internal/diskcheck"
	"github.com/revkv/kv/store"
)

func init() {
	diskcheck.Directory = func(backend store.Backend) string {
		if b, ok := backend.(*Backend); ok {
			return b.dir
		}
		return ""
	}
	diskcheck.Buckets = func(backend store.Backend) ([]store.Bucket, error) {
		if b, ok := backend.(*Backend); ok {
			return b.sharedBuckets()
		}
		return backend.Buckets()
	}
}
