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
}
