package docs_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

// rollBackTo returns the matching keys to their state in a repository, atomically and with any
// History. It deletes the keys that were created since. Pass a time before the mistake, for example
// the one that Backup.Save returned before a migration. On a cluster, apply the changes in batches
// of 1,000.
func rollBackTo(ctx context.Context, b *kv.Bucket, pattern, repo string, at time.Time) error {
	backup, _, err := kvbackup.Open(ctx, repo, at)
	if backup != nil { // also with kvbackup.ErrPartial
		defer backup.Close()
	}
	if err != nil {
		return err
	}
	old, err := backup.Bucket(ctx, b.Name())
	if err != nil {
		return err
	}
	changes, err := b.ChangesFrom(ctx, pattern, old)
	if err != nil {
		return err
	}
	var ops []kv.Op
	for _, c := range changes {
		ops = append(ops, c.Revert())
	}
	_, err = b.Apply(ctx, ops...)
	return err // kv.ErrRevisionMismatch: a key has changed again, so retry
}

func TestRollBackToAPoint(t *testing.T) {
	ctx := t.Context()
	db, err := kv.Open(t.TempDir(), kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	repo := filepath.Join(t.TempDir(), "backups")
	backup, err := kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour})
	require.NoError(t, err)
	defer backup.Close()
	shop, err := db.CreateBucket(ctx, kv.Config{Bucket: "shop"})
	require.NoError(t, err)
	examplePut(ctx, shop, "price.milk", "2")
	examplePut(ctx, shop, "price.tea", "3")
	good, err := backup.Save(ctx)
	require.NoError(t, err)
	examplePut(ctx, shop, "price.tea", "0")
	examplePut(ctx, shop, "price.cake", "0")
	examplePut(ctx, shop, "stock.tea", "7")
	_, err = shop.Delete(ctx, "price.milk")
	require.NoError(t, err)

	for range 2 { // the second call has nothing to change
		require.NoError(t, rollBackTo(ctx, shop, "price.>", repo, good))
		values := map[string]string{}
		for e, err := range shop.Entries(ctx, ">") {
			require.NoError(t, err)
			values[e.Key] = string(e.Value)
		}
		require.Equal(t, map[string]string{"price.milk": "2", "price.tea": "3", "stock.tea": "7"}, values)
	}
}
