package task

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/crypt"
)

func TestTemporaryFileHasTheKeysOfTheCommand(t *testing.T) {
	const secret = "hushhushhush"
	for _, keys := range []crypt.Keys{nil, crypt.NewKeys([]byte("the first key, with its 32 bytes"))} {
		dir := t.TempDir()
		t.Setenv("TMPDIR", dir)
		task := &Task{Ctx: t.Context(), Keys: keys}
		file, err := task.TemporaryFile()
		require.NoError(t, err)
		_, err = file.Write([]byte(secret))
		require.NoError(t, err)

		var stored []byte
		descriptors, err := filepath.Glob("/proc/self/fd/*")
		require.NoError(t, err)
		for _, path := range descriptors {
			if name, _ := os.Readlink(path); strings.Contains(name, dir) { // the file has no name
				stored, err = os.ReadFile(path)
				require.NoError(t, err)
			}
		}
		require.Len(t, stored, len(secret))
		require.Equal(t, keys == nil, string(stored) == secret)
		require.NoError(t, task.End(nil))
	}
}
