package tests_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestLostPositionNamesBurstOfErasures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		defer db.Close()
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b"})
		require.NoError(t, err)
		var newest uint64
		for range 10 {
			_, err = b.Erase(ctx, "k", max(newest, 1))
			require.NoError(t, err)
			newest, err = b.Put(ctx, "k", nil)
			require.NoError(t, err)
		}
		resumeInReader := func() error {
			reader, err := kv.OpenReadOnly(dir)
			require.NoError(t, err)
			defer reader.Close()
			b, err := reader.Bucket(ctx, "b")
			require.NoError(t, err)
			_, err = b.Watch(ctx, ">", kv.ResumeAfter(newest))
			return err
		}
		err = resumeInReader()
		require.ErrorIs(t, err, kv.ErrPositionLost)
		require.ErrorContains(t, err, "burst of erasures")

		require.NoError(t, db.Sync(ctx))
		require.NoError(t, resumeInReader())
	})
}
