package repository

import (
	"io"
	"io/fs"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// joinWords stores each word in the middle of a file of that name, and joins the words.
func joinWords(t *testing.T, words ...string) (*joined, *crashfs.FS) {
	disk := crashfs.New()
	var extents []extent
	for _, word := range words {
		require.NoError(t, disk.WriteFile(word, []byte("("+word+")")))
		extents = append(extents, extent{path: word, offset: 1, size: int64(len(word))})
	}
	return newFileCache(disk).join(extents), disk
}

func TestExtentsReadLikeOneFileWithFewDescriptors(t *testing.T) {
	j, disk := joinWords(t, "one", "two", "three", "four")
	j.files.limit = 2
	require.NoError(t, iotest.TestReader(io.NewSectionReader(j, 0, j.size), []byte("onetwothreefour")))
	require.Len(t, disk.Unclosed(), j.files.limit)
	n, err := j.ReadAt(make([]byte, 2), j.size-1)
	require.Equal(t, 1, n)
	require.Equal(t, io.EOF, err)
}

func TestAReadOpensOnlyItsFilesAndNoneAfterClose(t *testing.T) {
	j, disk := joinWords(t, "one", "two", "three")
	word := make([]byte, 3)
	_, err := j.ReadAt(word, 3)
	require.NoError(t, err)
	require.Equal(t, []string{"two"}, disk.Unclosed())

	require.NoError(t, j.files.close())
	require.NoError(t, j.files.close(), "closing again is harmless")
	_, err = j.ReadAt(word, 0)
	require.ErrorIs(t, err, fs.ErrClosed)
	require.Empty(t, disk.Unclosed())
}

func TestAnExtentOfATruncatedFileIsCorrupt(t *testing.T) {
	j, disk := joinWords(t, "one")
	require.NoError(t, disk.WriteFile("one", []byte("(on")))
	_, err := j.ReadAt(make([]byte, j.size), 0)
	require.ErrorIs(t, err, store.ErrCorrupt)
}
