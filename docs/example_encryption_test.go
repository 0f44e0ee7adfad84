package docs_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// readKeys returns the keys of a key file, for kv.Encrypt.
func readKeys(name string) (keys [][]byte, err error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		key, err := hex.DecodeString(strings.TrimSpace(line))
		if err != nil {
			return nil, fmt.Errorf("%s is not a key file", name)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

func TestProgramFollowsItsKeyFile(t *testing.T) {
	dir, keyFile := t.TempDir(), filepath.Join(t.TempDir(), "key")
	start := func(text string) error {
		require.NoError(t, os.WriteFile(keyFile, []byte(text), 0o600))
		keys, err := readKeys(keyFile)
		require.NoError(t, err)
		db, err := kv.Open(dir, kv.Encrypt(keys[0], keys[1:]...))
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
