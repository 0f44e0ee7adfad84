package docs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestProgramFollowsItsKeyFile(t *testing.T) {
	dir, keyFile := t.TempDir(), filepath.Join(t.TempDir(), "key")
	start := func(text string) error {
		require.NoError(t, os.WriteFile(keyFile, []byte(text), 0o600))
		db, err := kv.Open(dir, kv.KeyFile(keyFile))
		if err != nil {
			return err
		}
		return db.Close()
	}
	previous, next := strings.Repeat("01ab", 16)+"\n", strings.Repeat("23cd", 16)+"\n"
	require.ErrorIs(t, start(""), kv.ErrInvalidOption)
	require.NoError(t, start(previous))
	require.NoError(t, start(next+previous))
	require.NoError(t, start(next))
	require.ErrorIs(t, start(previous), kv.ErrEncryptionKey)
}
