package recipes

import (
	"context"
	"time"

	"github.com/revkv/kv"
)

// Page returns the keys after the last key of the previous page. That key is the only state, so a
// web service can hand it to its client as a cursor. Begin with an empty after, and stop at the
// first empty page.
//
// Each page is a new snapshot. No key appears twice, but a loop misses a key that is inserted into
// a page that it has already read.
func Page(ctx context.Context, b *kv.Bucket, after string, size int) (keys []string, err error) {
	for key, err := range b.Keys(ctx, "order.*", kv.After(after), kv.Limit(size)) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// Rename creates the new key and deletes the old one in one transaction, so the bucket never holds
// both or neither. The new key expires when the old one would have. The history stays under the old
// name.
func Rename(ctx context.Context, b *kv.Bucket, from, to string) error {
	_, err := b.Transact(ctx, func(tx *kv.Tx) error {
		e, err := tx.Get(from)
		if err != nil {
			return err
		}
		opts := []kv.PutOption{kv.Headers(e.Headers)}
		if !e.Expires.IsZero() {
			opts = append(opts, kv.KeyTTL(max(time.Until(e.Expires), time.Nanosecond)))
		}
		if err := tx.Create(to, e.Value, opts...); err != nil {
			return err // kv.ErrKeyExists: the new name is taken
		}
		return tx.Delete(from)
	})
	return err
}

// DeletedKeys lists the deleted keys in the order of their deletion. Keys omits them, but the
// initial state of a watcher includes their markers. A key is listed until it is written again, or
// its marker expires or is removed.
func DeletedKeys(ctx context.Context, b *kv.Bucket, pattern string) (keys []string, err error) {
	w, err := b.Watch(ctx, pattern, kv.MetaOnly()) // without the values
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	for {
		event, err := w.Next(ctx)
		if err != nil || event.CaughtUp {
			return keys, err
		}
		if event.Operation == kv.Delete {
			keys = append(keys, event.Key)
		}
	}
}
