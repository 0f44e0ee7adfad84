package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/onepass"
)

func TestOnePassSparesLargeSegmentsWhileDescriptorsLast(t *testing.T) {
	defer onepass.Begin()()
	dir := t.TempDir()
	isSpared := func(name string, size int64) bool {
		name = filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(name, []byte("abc"), 0o600))
		f, err := OS{}.Open(name)
		require.NoError(t, err)
		defer f.Close()
		err = f.(Mapper).Map(size, false)
		spared := f.(*osFile).spared
		require.True(t, !spared || errors.Is(err, errors.ErrUnsupported))
		content := make([]byte, 3)
		_, err = f.ReadAt(content, 0)
		require.NoError(t, err)
		require.Equal(t, "abc", string(content))
		return spared
	}
	require.True(t, isSpared("1.seg", minSpared))
	require.False(t, isSpared("1.seg", minSpared-1))
	require.False(t, isSpared("PROGRESS", minSpared))
	require.Zero(t, sparedFiles.Load())

	sparedFiles.Add(spareDescriptors())
	defer sparedFiles.Add(-spareDescriptors())
	require.False(t, isSpared("1.seg", minSpared))
}
