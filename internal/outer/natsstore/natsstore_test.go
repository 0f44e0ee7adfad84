package natsstore

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func tree(t *testing.T, names ...string) string {
	files := fstest.MapFS{}
	for _, name := range names {
		files[name] = new(fstest.MapFile)
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, files))
	return dir
}

func TestBucketsBelowEachDirectory(t *testing.T) {
	root := tree(t,
		"jetstream/$G/streams/KV_shop/meta.inf",
		"jetstream/$G/streams/KV_torn/msgs/1.blk",
		"jetstream/$G/streams/.KV_deleted/meta.inf",
		"jetstream/$G/streams/ORDERS/meta.inf",
		"jetstream/$SYS/_js_/_meta_/meta.inf",
		"jetstream/Team/streams/KV_flags/meta.inf",
	)
	for dir, want := range map[string][]string{
		".":                    {"$G shop", "$G torn", "Team flags"},
		"jetstream":            {"$G shop", "$G torn", "Team flags"},
		"jetstream/$G":         {"$G shop", "$G torn"},
		"jetstream/$G/streams": {"$G shop", "$G torn"},
	} {
		streams, err := Buckets(filepath.Join(root, dir))
		require.NoError(t, err)
		var got []string
		for _, s := range streams {
			require.True(t, IsStream(s.Dir))
			got = append(got, filepath.Base(s.Account)+" "+s.Bucket)
		}
		require.Equal(t, want, got, dir)
	}
}

func TestOtherDirectoriesAreNoStores(t *testing.T) {
	for _, names := range [][]string{
		{},
		{"notes.txt", "KV_shop.txt"},
		{"jetstream/kv.go", "jetstream/test/kv_test.go"},
		{"app/streams/video.mp4"},
		{"KV_shop/backup.json"},
		{".snapshot/meta.inf"},
	} {
		require.False(t, Is(tree(t, names...)), names)
	}
	require.True(t, Is(tree(t, "jetstream/$G/streams/ORDERS/meta.inf")), "a store without buckets")
}
