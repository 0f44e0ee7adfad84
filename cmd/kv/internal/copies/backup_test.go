package copies

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/input"
	"github.com/revkv/kv/cmd/kv/internal/input/inputtest"
)

func TestModifiedArchiveIsReported(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "archive")
	require.NoError(t, os.WriteFile(path, []byte("archive"), 0o600))
	file, err := os.Open(path)
	require.NoError(t, err)
	defer file.Close()
	s := Backup{name: path, File: input.AsStable(file)}
	require.NoError(t, s.UnlessModified(nil))
	require.NoError(t, inputtest.RewriteFile(path, []byte("another")))
	require.ErrorIs(t, s.UnlessModified(nil), input.ErrFileChanged)
}
