//go:build unix

package output

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The parent of a symbolic link can be on another file system, or the only writable directory.
func TestPartialFileIsInTheDirectoryOfItsName(t *testing.T) {
	t.Parallel()
	parent, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.Mkdir(filepath.Join(parent, "sub"), 0o700))
	require.NoError(t, os.Symlink(filepath.Join(parent, "sub"), link))
	file, err := createFile(link + "/../backup.tar")
	require.NoError(t, err)
	require.FileExists(t, filepath.Join(parent, filepath.Base(file.Name())))
	require.NoError(t, file.commit())
	require.FileExists(t, filepath.Join(parent, "backup.tar"))
}
