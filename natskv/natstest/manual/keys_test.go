package manual

import (
	"context"
	"fmt"
	"log"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// page returns the keys after the last key of the previous page. That key is the only state, so a
// web service can hand it to its client as a cursor. Begin with an empty after, and stop at the
// first empty page.
//
// Each page is a new snapshot. No key appears twice, but a loop misses a key that is inserted into
// a page that it has already read.
func page(ctx context.Context, b *kv.Bucket, after string, size int) (keys []string, err error) {
	for key, err := range b.Keys(ctx, "order.*", kv.After(after), kv.Limit(size)) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

func printPages(ctx context.Context, b *kv.Bucket) error {
	after := "" // the first page
	for {
		keys, err := page(ctx, b, after, 2)
		if err != nil || len(keys) == 0 {
			return err
		}
		fmt.Println(keys)
		after = keys[len(keys)-1]
	}
}

func Example_paging() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "orders"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := b.Apply(ctx, kv.PutOp("order.01", nil), kv.PutOp("order.02", nil), kv.PutOp("order.03", nil)); err != nil {
		log.Fatal(err)
	}
	if err := printPages(ctx, b); err != nil {
		log.Fatal(err)
	}
	// Output:
	// [order.01 order.02]
	// [order.03]
}

func TestPagingContinuesAfterADeletedKey(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{})
		for i := range 5 {
			put(t, b, fmt.Sprint("order.", i), "tea")
		}
		require.NoError(t, errOf(b.Delete(t.Context(), "order.1")))
		keys, err := page(t.Context(), b, "order.1", 2)
		require.NoError(t, err)
		require.Equal(t, []string{"order.2", "order.3"}, keys)
	})
}

// rename creates the new key and deletes the old one in one transaction, so the bucket never holds
// both or neither. The new key expires when the old one would have. The history stays under the old
// name.
func rename(ctx context.Context, b *kv.Bucket, from, to string) error {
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

func TestRenameLeavesTheHistoryUnderTheOldName(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{History: 5})
		put(t, b, "old", "1")
		put(t, b, "old", "2", by("editor"))
		put(t, b, "taken", "3")
		require.ErrorIs(t, rename(ctx, b, "old", "taken"), kv.ErrKeyExists)
		require.ErrorIs(t, rename(ctx, b, "old", "old"), kv.ErrKeyExists)
		require.NoError(t, rename(ctx, b, "old", "new"))
		require.ErrorIs(t, rename(ctx, b, "old", "new"), kv.ErrKeyNotFound)
		require.NoError(t, rename(ctx, b, "taken", "without-headers"))

		e, err := b.Get(ctx, "new")
		require.NoError(t, err)
		require.Equal(t, "2", string(e.Value))
		require.Equal(t, []string{"editor"}, e.Headers["Author"])
		history, err := b.History(ctx, "old")
		require.NoError(t, err)
		require.Len(t, history, 3)
	})
}

func TestRenamedKeyStillExpires(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{})
		put(t, b, "old", "1", kv.KeyTTL(time.Hour))
		old, err := b.Get(ctx, "old")
		require.NoError(t, err)
		require.NoError(t, rename(ctx, b, "old", "new"))
		renamed, err := b.Get(ctx, "new")
		require.NoError(t, err)
		require.WithinDuration(t, old.Expires, renamed.Expires, time.Minute)
	})
}

// deletedKeys lists the deleted keys in the order of their deletion. Keys omits them, but the
// initial state of a watcher includes their markers. A key is listed until it is written again, or
// its marker expires or is removed.
func deletedKeys(ctx context.Context, b *kv.Bucket, pattern string) (keys []string, err error) {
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

func TestDeletedKeysAreListedInTheOrderOfDeletion(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{History: 5})
		for _, key := range []string{"b", "a", "rewritten", "purged"} {
			put(t, b, key, "1")
			require.NoError(t, errOf(b.Delete(ctx, key)))
		}
		put(t, b, "rewritten", "2")
		require.NoError(t, errOf(b.Purge(ctx, "purged")))
		keys, err := deletedKeys(ctx, b, ">")
		require.NoError(t, err)
		require.Equal(t, []string{"b", "a"}, keys)
	})
}
