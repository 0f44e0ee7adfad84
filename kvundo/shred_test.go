package kvundo_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/kvundo"
)

// A job writes before and after a shred, all between two points.
func TestAShredHarmsNoRollbackOfOtherKeys(t *testing.T) {
	for variant := range 8 {
		isOutside, isSaved, merges := variant&1 != 0, variant&2 != 0, variant&4 != 0
		t.Run(fmt.Sprint(isOutside, isSaved, merges), func(t *testing.T) {
			ctx, dir, repo := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "backups")
			db := must(kv.Open(dir, kv.SyncNever()))
			defer db.Close()
			b := must(db.CreateBucket(ctx, kv.Config{Bucket: "shop"}))
			source := db
			if isOutside {
				source = must(kv.OpenReadOnly(dir, kv.Live()))
				defer source.Close()
			}
			backup := must(kvbackup.Start(source, repo, kvbackup.Options{Keep: time.Hour, Every: time.Hour}))
			defer backup.Close()
			for _, key := range []string{"a", "ann", "c"} {
				must(b.PutString(ctx, key, `{"price":9}`))
			}
			must(backup.Save(ctx))
			job := kv.Headers(map[string][]string{"Job": {"x"}})
			must(b.PutString(ctx, "a", `{"price":0}`, job))
			must(b.PutString(ctx, "ann", `{"price":0}`, job))
			require.NoError(t, b.Shred(ctx, "ann"))
			must(b.PutString(ctx, "c", `{"price":0}`, job))
			must(b.PutString(ctx, "ann", `{"price":0}`, job))
			if isSaved {
				must(backup.Save(ctx))
			}

			opts := kvundo.Options{Since: kvundo.Revision(3), By: []kvundo.Writer{{Name: "Job", Value: "x"}}, From: repo, Merge: merges}
			plan := must(kvundo.NewPlan(ctx, b, opts))
			for _, v := range plan.Keys {
				assert.Empty(t, v.LeftAlone, v.Key)
			}
			must(plan.Apply(ctx))
			for _, key := range []string{"a", "c"} {
				assert.Equal(t, `{"price":9}`, string(must(b.Get(ctx, key)).Value), key)
			}
			_, err := b.Get(ctx, "ann")
			assert.ErrorIs(t, err, kv.ErrKeyNotFound)
		})
	}
}

// A copy of the directory is backed up into the repository of the original, and shreds a key there.
func TestTheShredOfACopyDeletesNoLiveKey(t *testing.T) {
	for _, isSeen := range []bool{false, true} {
		t.Run(fmt.Sprint("seen=", isSeen), func(t *testing.T) {
			ctx, repo, staging := t.Context(), filepath.Join(t.TempDir(), "backups"), t.TempDir()
			save := func(db *kv.DB) time.Time {
				backup := must(kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour, Every: time.Hour, OnError: func(error) {}}))
				defer backup.Close()
				return must(backup.Save(ctx))
			}
			dir := t.TempDir()
			db := must(kv.Open(dir, kv.SyncNever()))
			defer db.Close()
			b := must(db.CreateBucket(ctx, kv.Config{Bucket: "shop"}))
			must(b.PutString(ctx, "ann", "good"))
			since := kvundo.Revision(must(b.PutString(ctx, "price", "good")))
			good := save(db)
			require.NoError(t, os.CopyFS(staging, os.DirFS(dir)))
			require.NoError(t, os.Remove(filepath.Join(staging, ".repositories")))
			copied := must(kv.Open(staging, kv.SyncNever()))
			defer copied.Close()
			if isSeen {
				save(copied)
			}
			require.NoError(t, must(copied.Bucket(ctx, "shop")).Shred(ctx, "ann"))
			save(copied)

			point, _, err := kvbackup.Open(ctx, repo, good)
			require.Equal(t, !isSeen, errors.Is(err, kvbackup.ErrPartial), err)
			defer point.Close()
			changes, err := b.ChangesFrom(ctx, ">", must(point.Bucket(ctx, "shop")))
			assert.Empty(t, changes)
			hidden, ok := errors.AsType[*kv.TrimmedError](err)
			require.True(t, ok, err)
			assert.Equal(t, []string{"ann"}, hidden.Keys)
			assert.ErrorContains(t, err, `may lack "ann" only because of a shred in another database`)

			must(b.PutString(ctx, "ann", "bad"))
			must(b.PutString(ctx, "price", "bad"))
			save(db)
			plan, err := kvundo.NewPlan(ctx, b, kvundo.Options{Since: since, From: repo, Until: kvundo.Revision(4)})
			if !isSeen {
				require.ErrorIs(t, err, kvbackup.ErrPartial)
				return
			}
			require.NoError(t, err)
			require.Equal(t, "ann", plan.Keys[0].Key)
			assert.Equal(t, kvundo.UnknownState, plan.Keys[0].LeftAlone)
		})
	}
}
