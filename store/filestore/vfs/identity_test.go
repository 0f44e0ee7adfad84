package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// On exFAT under macOS, a file gets another inode number with its first byte.
func TestFileWhoseInodeNumberChanges(t *testing.T) {
	dir := t.TempDir()
	created, err := OS{}.Create(filepath.Join(dir, "file"))
	require.NoError(t, err)
	defer created.Close()
	f := created.(*osFile)
	placeholder, err := os.Stat(dir)
	require.NoError(t, err)

	f.info.Store(&placeholder)
	_, err = f.WriteAt([]byte("a"), 0)
	require.NoError(t, err)
	require.NoError(t, f.Check())

	_ = f.Map(1, true) // where it fails, Park does nothing
	f.info.Store(&placeholder)
	require.NoError(t, f.Park())
	require.NoError(t, f.Sync())

	require.NoError(t, OS{}.Rename(f.name, f.name+".old"))
	require.NoError(t, os.WriteFile(f.name, []byte("b"), 0o600))
	require.ErrorIs(t, f.Check(), ErrMoved)
}
