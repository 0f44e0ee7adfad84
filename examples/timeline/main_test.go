package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		dir, repo, archive := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "monday.tar")
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		defer db.Close()
		backup, err := kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour})
		require.NoError(t, err)
		time.Sleep(1500 * time.Millisecond) // the first points lack the bucket
		shop, err := db.CreateBucket(ctx, kv.Config{Bucket: "shop", History: 2})
		require.NoError(t, err)
		var want []string
		for i, price := range []string{"3", "4", "0"} {
			time.Sleep(2 * time.Second)
			_, err := shop.PutString(ctx, "tea", price)
			require.NoError(t, err)
			want = append(want, fmt.Sprintf("%s  revision %d  PUT %q\n", time.Now().Format(time.DateTime), i+1, price))
		}
		require.NoError(t, backup.Close())
		file, err := os.Create(archive)
		require.NoError(t, err)
		require.NoError(t, db.Backup(ctx, file))
		require.NoError(t, file.Close())

		retained := want[2] + want[1]
		for path, want := range map[string]string{repo: retained + want[0], archive: retained, dir: retained} {
			var out strings.Builder
			require.NoError(t, run(ctx, &out, path, "shop", "tea"))
			require.Equal(t, want, out.String(), path)
			require.ErrorContains(t, run(ctx, &out, path, "shpo", "tea"), `no key "tea" in bucket "shpo"`)
			require.ErrorContains(t, run(ctx, &out, path, "shop", "tae"), `no key "tae" in bucket "shop"`)
		}
		require.ErrorIs(t, run(ctx, t.Output(), filepath.Join(repo, "missing"), "shop", "tea"), fs.ErrNotExist)
	})
}
