package filestore

import (
	"context"

	"github.com/revkv/kv/internal/diskcheck"
	"github.com/revkv/kv/store"
)

func init() {
	diskcheck.Run = func(ctx context.Context, backend store.Backend) error {
		b, ok := backend.(*Backend)
		if !ok {
			return nil
		}
		return b.mu.Detach(ctx, b.checkDisk)
	}
}

// checkDisk returns the failure that the next write would report: that of a background sync, for
// example, or the loss of the directory. b.mu is held.
func (b *Backend) checkDisk() error {
	if b.err != nil {
		return b.err
	}
	for _, each := range b.buckets {
		if err := each.Failure(); err != nil {
			return err
		}
	}
	return b.env.Lock.CheckPresent()
}
