package backup

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
)

func newBucket(t *testing.T) *kv.Bucket {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	_, err = b.Put(t.Context(), "k", []byte("v"))
	require.NoError(t, err)
	return b
}

func namesIn(t *testing.T, dir string) []string {
	names, err := fs.Glob(os.DirFS(dir), "*")
	require.NoError(t, err)
	return names
}

func requireBackup(t *testing.T, dir string) {
	require.Equal(t, []string{configName, streamName}, namesIn(t, dir))
	b, err := ImportDir(t.Context(), kv.New(), "", dir, seam.ImportOptions{})
	require.NoError(t, err)
	e, err := b.Get(t.Context(), "k")
	require.NoError(t, err)
	require.Equal(t, "v", string(e.Value))
}

func TestWriteAfterCrash(t *testing.T) {
	for _, remains := range [][]string{
		{streamName}, {lockName}, {lockName, streamName}, {lockName, streamName, pendingConfigName},
	} {
		dir := t.TempDir()
		for _, name := range remains {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), make([]byte, 10_000), 0o666))
		}
		_, err := ImportDir(t.Context(), kv.New(), "", dir, seam.ImportOptions{})
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.NoError(t, WriteDir(t.Context(), newBucket(t), dir))
		requireBackup(t, dir)
	}
}

func TestFailedWriteLeavesNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	dir := t.TempDir()
	require.ErrorIs(t, WriteDir(ctx, newBucket(t), dir), context.Canceled)
	require.Empty(t, namesIn(t, dir))
}

// The files of a running backup are not mistaken for the remains of a crash.
func TestConcurrentWrites(t *testing.T) {
	dir, b := t.TempDir(), newBucket(t)
	unlock, err := lockDir(dir)
	require.NoError(t, err)
	require.ErrorIs(t, WriteDir(t.Context(), b, dir), fs.ErrExist)
	unlock()

	errs := make([]error, 8)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = WriteDir(t.Context(), b, dir) })
	}
	wg.Wait()
	succeeded := 0
	for _, err := range errs {
		if err == nil {
			succeeded++
		}
	}
	require.Equal(t, 1, succeeded, errs)
	_ = os.Remove(filepath.Join(dir, lockName)) // a rejected call may have recreated it
	requireBackup(t, dir)
}
