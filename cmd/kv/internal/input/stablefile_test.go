package input

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/input/inputtest"
)

func openStable(t *testing.T, content []byte) (f *StableFile, name string) {
	name = filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, content, 0o600))
	file, err := os.Open(name)
	require.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return AsStable(file), name
}

func linesOfSize(size int) []byte {
	var text []byte
	for i := 0; len(text) < size; i++ {
		text = fmt.Appendf(text, "line %d\n", i)
	}
	return append(text[:size-1], '\n')
}

func TestStableFileGivesOneVersionOrFails(t *testing.T) {
	t.Parallel()
	for name, change := range inputtest.FileChanges {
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
				require.NoError(t, inputtest.RewriteFile(path, change(content)))
				rest, err := io.ReadAll(r)
				require.ErrorIs(t, err, ErrFileChanged, "%s, %d bytes", name, size)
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
			require.NoError(t, inputtest.RewriteFile(path, fmt.Appendf(content, "%d more\n", pass)))
			require.NoError(t, f.verify())
		}
	}
}

func TestFileThatGrowsDuringItsCheck(t *testing.T) {
	t.Parallel()
	for added, isWhole := range map[string]bool{"b,2\n": true, "b,2\r": true, "b,": false} {
		f, path := openStable(t, []byte("a,1\n"))
		s := Source{file: f}
		require.NoError(t, s.CheckFinished())
		require.NoError(t, inputtest.RewriteFile(path, []byte("a,1\n"+added)))
		_, err := io.Copy(io.Discard, f.reader())
		require.NoError(t, err)
		require.Equal(t, isWhole, s.CheckFinished() == nil, "%q", added)
		require.True(t, s.HasGrown())
		grown, err := s.WithAppended(t.Context())
		require.NoError(t, err)
		require.Nil(t, grown, "the check has read the new rows")
	}
}

func TestLineEndThatComesLateCutsNoLine(t *testing.T) {
	t.Parallel()
	for added, isCut := range map[string]bool{"\n": false, "\r\n": false, "\x00\r\x00\n": false, "2\n": true, "\x002": true} {
		f, path := openStable(t, []byte("a,1"))
		_, err := io.Copy(io.Discard, f.reader())
		require.NoError(t, err)
		require.NoError(t, inputtest.RewriteFile(path, []byte("a,1"+added)))
		require.Equal(t, isCut, f.cutsLine(), "%q", added)
	}
}
