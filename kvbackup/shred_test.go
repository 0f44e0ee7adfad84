package kvbackup_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

func TestShredSavesAPointOrFails(t *testing.T) {
	ctx, repo := t.Context(), filepath.Join(t.TempDir(), "backups")
	db := must(kv.Open(t.TempDir(), kv.SyncNever()))
	defer db.Close()
	b := must(db.CreateBucket(ctx, kv.Config{Bucket: "shop"}))
	must(b.PutString(ctx, "ann", "secret"))
	must(b.PutString(ctx, "bob", "secret"))
	backup := must(kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour, Every: time.Hour, OnError: func(error) {}}))
	defer backup.Close()
	before := must(backup.Save(ctx))

	require.NoError(t, b.Shred(ctx, "ann"))
	old, _, err := kvbackup.Open(ctx, repo, before)
	require.NoError(t, err)
	_, err = must(old.Bucket(ctx, "shop")).Get(ctx, "ann")
	assert.ErrorIs(t, err, kv.ErrKeyNotFound)
	require.NoError(t, old.Close())

	if os.Rename(repo, repo+".unmounted") != nil {
		t.Skip("the system cannot move a locked repository")
	}
	assert.ErrorContains(t, b.Shred(ctx, "bob"), "a backup can still restore them")
	_, err = b.History(ctx, "bob")
	assert.ErrorIs(t, err, kv.ErrKeyNotFound)
	require.NoError(t, os.Rename(repo+".unmounted", repo))
	assert.NoError(t, b.Shred(ctx, "bob"))
}
