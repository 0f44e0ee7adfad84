package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// rewriteFile replaces the content of a file in place, as ">" does. Its time then differs on any
// file system.
func rewriteFile(name string, content []byte) error {
	if err := os.WriteFile(name, content, 0o600); err != nil {
		return err
	}
	return os.Chtimes(name, time.Time{}, time.Now().Add(time.Minute))
}

func openStable(t *testing.T, content []byte) (f *stableFile, name string) {
	name = tempFile(t, "file", string(content))
	file, err := os.Open(name)
	require.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return asStable(file), name
}

func linesOfSize(size int) []byte {
	var text []byte
	for i := 0; len(text) < size; i++ {
		text = fmt.Appendf(text, "line %d\n", i)
	}
	return append(text[:size-1], '\n')
}

// fileChanges are ways to rewrite a file of lines, whose first half has been read.
var fileChanges = map[string]func(old []byte) []byte{
	"emptied":   func([]byte) []byte { return nil },
	"truncated": func(old []byte) []byte { return old[:len(old)*7/8] },
	"reordered": func(old []byte) []byte {
		first, rest, _ := bytes.Cut(old, []byte("\n"))
		return fmt.Appendf(nil, "%s%s\n", rest, first)
	},
	"rewritten": func(old []byte) []byte { return bytes.ReplaceAll(old, []byte("e"), []byte("a")) },
}

func TestStableFileGivesOneVersionOrFails(t *testing.T) {
	t.Parallel()
	for name, change := range fileChanges {
		for _, size := range []int{4*stableChunk - 1, 4 * stableChunk, 4*stableChunk + 1} {
			for earlierPasses := range 2 {
				content := linesOfSize(size)
				f, path := openStable(t, content)
				for range earlierPasses {
					_, err := io.Copy(io.Discard, f.reader())
					require.NoError(t, err)
				}
				r := f.reader()
				_, err := io.CopyN(io.Discard, r, 2*stableChunk)
				require.NoError(t, err)
				require.NoError(t, rewriteFile(path, change(content)))
				rest, err := io.ReadAll(r)
				require.ErrorIs(t, err, errFileChanged, "%s, %d bytes", name, size)
				if earlierPasses > 0 {
					require.True(t, bytes.HasPrefix(content[2*stableChunk:], rest), "only checked bytes are returned")
				}
			}
		}
	}
}

func TestStableFileIgnoresWhatIsAppendedAfterItsEnd(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, stableChunk, 2*stableChunk + 7} {
		content := linesOfSize(size)
		f, path := openStable(t, content)
		for pass := range 3 {
			got, err := io.ReadAll(f.reader())
			require.NoError(t, err)
			require.True(t, bytes.Equal(content, got))
			require.Equal(t, pass > 0, f.isOutdated())
			require.NoError(t, rewriteFile(path, fmt.Appendf(content, "%d more\n", pass)))
			require.NoError(t, f.verify())
		}
	}
}

func TestFileThatGrowsDuringItsCheck(t *testing.T) {
	t.Parallel()
	for added, isWhole := range map[string]bool{"b,2\n": true, "b,2\r": true, "b,": false} {
		f, path := openStable(t, []byte("a,1\n"))
		s := source{file: f}
		require.NoError(t, s.checkFinished())
		require.NoError(t, rewriteFile(path, []byte("a,1\n"+added)))
		_, err := io.Copy(io.Discard, f.reader())
		require.NoError(t, err)
		require.Equal(t, isWhole, s.checkFinished() == nil, "%q", added)
		require.True(t, s.hasGrown())
		grown, err := s.withAppended(t.Context())
		require.NoError(t, err)
		require.Nil(t, grown, "the check has read the new rows")
	}
}

func TestStandardInputIsReadFromItsOffset(t *testing.T) {
	t.Parallel()
	const skipped = "skipped\n"
	file, err := os.Open(tempFile(t, "file", skipped+"key,value\na,1\n"))
	require.NoError(t, err)
	defer file.Close()
	_, err = io.CopyN(io.Discard, file, int64(len(skipped)))
	require.NoError(t, err)
	p := newDirectory(t)
	p.kv("add", "B")
	require.Equal(t, "Loaded 1 key into bucket B", strings.TrimSpace(succeeded(t, p.pipe(file, "load B")).err))
	rest, err := io.ReadAll(file)
	require.NoError(t, err)
	require.Empty(t, rest)
}

func TestModifiedArchiveIsReported(t *testing.T) {
	t.Parallel()
	f, path := openStable(t, []byte("archive"))
	s := backupSource{name: path, file: f}
	require.NoError(t, s.unlessModified(nil))
	require.NoError(t, rewriteFile(path, []byte("another")))
	require.ErrorIs(t, s.unlessModified(nil), errFileChanged)
}

func TestLineEndThatComesLateCutsNoLine(t *testing.T) {
	t.Parallel()
	for added, isCut := range map[string]bool{"\n": false, "\r\n": false, "\x00\r\x00\n": false, "2\n": true, "\x002": true} {
		f, path := openStable(t, []byte("a,1"))
		_, err := io.Copy(io.Discard, f.reader())
		require.NoError(t, err)
		require.NoError(t, rewriteFile(path, []byte("a,1"+added)))
		require.Equal(t, isCut, f.cutsLine(), "%q", added)
	}
}
