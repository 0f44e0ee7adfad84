package recipes

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/revkv/kv"
)

// By records the author of a write in a header.
func By(author string) kv.WriteOption {
	return kv.Headers(map[string][]string{"Author": {author}})
}

// RevertSettings rolls back the keys below "setting", and records that under a key of its own in
// the same transaction. The record outlasts the history, because no rollback selects its prefix.
func RevertSettings(ctx context.Context, b *kv.Bucket, revision uint64, author string) error {
	_, err := b.Transact(ctx, func(tx *kv.Tx) error {
		_, _ = tx.Get("setting") // on a cluster, any read of a transaction updates a stale cache
		return nil
	})
	if err != nil {
		return err
	}
	changes, err := b.ChangesSince(ctx, "setting.>", revision)
	if err != nil {
		return err
	}
	_, err = b.Transact(ctx, func(tx *kv.Tx) error {
		for _, c := range changes {
			if err := tx.Write(c.Revert(By(author))); err != nil {
				return err // kv.ErrRevisionMismatch: the key has changed again
			}
		}
		return tx.Create("audit."+rand.Text(), fmt.Appendf(nil, "reverted to %d", revision), By(author))
	})
	return err
}
