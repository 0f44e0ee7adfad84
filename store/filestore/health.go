package filestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/revkv/kv/internal/diskcheck"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/internal/dirlock"
)

func init() {
	diskcheck.Run = func(ctx context.Context, backend store.Backend) error {
		b, ok := backend.(*Backend)
		if !ok {
			return nil
		}
		return b.mu.Detach(ctx, b.checkDisk)
	}
	diskcheck.RunLive = func(live any) error { return live.(*Live).checkDirectory() }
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

// checkDirectory returns an error unless the directory still holds a database.
func (v *Live) checkDirectory() error {
	err := dirlock.CheckDatabase(v.env.FS, v.dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, store.ErrNoDatabase) {
		return fmt.Errorf("%w: %w", store.ErrDirectoryLost, err)
	}
	return err
}
