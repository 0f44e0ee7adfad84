package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Dir.Sync tolerates a handle that cannot be flushed, so the test flushes it directly.
func TestDirectoryIsFlushed(t *testing.T) {
	path := t.TempDir()
	dir, err := OS{}.OpenDir(path)
	require.NoError(t, err)
	defer dir.Close()
	require.NoError(t, os.WriteFile(filepath.Join(path, "new"), nil, 0o600))
	require.NoError(t, OS{}.Rename(filepath.Join(path, "new"), filepath.Join(path, "renamed")))
	require.NoError(t, fsync(dir.(osDir).File))
	require.NoError(t, SyncDir(OS{}, path), "two handles can be open")
}
