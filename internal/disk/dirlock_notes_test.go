package disk_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestNotesEndWithTheirDatabase(t *testing.T) {
	disk := crashfs.New()
	namesAfterOpen := func() []string {
		require.NoError(t, acquire(t, disk).Close())
		names, err := disk.List("db")
		require.NoError(t, err)
		return names
	}
	namesAfterOpen()
	notes := []string{".repositories", ".refused", ".refilled", ".restored", ".backup-replicas"}
	for _, name := range append(notes, ".of-the-user") {
		require.NoError(t, fsutil.WithFile(disk.Create, "db/"+name, vfs.File.Sync))
	}
	require.Subset(t, namesAfterOpen(), notes)
	require.NoError(t, disk.Remove("db/REVKV"))
	require.ElementsMatch(t, []string{"REVKV", ".of-the-user"}, namesAfterOpen())
}
