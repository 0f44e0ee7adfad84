package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Programs in containers have the same process ID. Here they pass the lock on without a gap.
func TestEachHolderGetsTheWholeWait(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, writeTo(dir, func(*kv.DB) error { return nil }))
	marker := filepath.Join(dir, format.MarkerName)
	lock, err := vfs.OS{}.Lock(marker)
	require.NoError(t, err)
	defer lock.Close()
	if l, ok := lock.(vfs.MandatoryLock); ok && l.Mandatory() {
		return // a holder cannot be imitated
	}
	synctest.Test(t, func(t *testing.T) {
		const wait, holders, turn = 10 * time.Second, 4, 7 * time.Second
		began := time.Now()
		ended := make(chan error, 1)
		for i := range holders {
			token := strings.Repeat(string(rune('A'+i)), format.TokenLen)
			require.NoError(t, os.WriteFile(marker, format.OpenMarker(1, token), 0o600))
			if i == 0 {
				go func() {
					ended <- backend.Opening{Dir: dir, Wait: wait}.Write(t.Context(), func(backend.Files) error { return nil })
				}()
			}
			time.Sleep(turn)
		}
		require.ErrorIs(t, <-ended, kv.ErrLocked)
		require.GreaterOrEqual(t, time.Since(began), (holders-1)*turn+wait)
	})
}
