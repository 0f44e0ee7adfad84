package cachedir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs"
)

func TestCacheAcceptsTheVolumesThatOpenAccepts(t *testing.T) {
	for _, name := range []string{"System Volume Information", "@eaDir", "$RECYCLE.BIN", "lost+found", ".snapshot", "photos"} {
		dir := t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		cacheErr := (&Dir{FS: vfs.OS{}, Path: dir}).checkIsCache()
		require.Equal(t, name == "photos", cacheErr != nil, name)
		db, err := kv.Open(dir)
		require.Equal(t, err == nil, cacheErr == nil, name)
		if err == nil {
			require.NoError(t, db.Close())
		}
	}
}
