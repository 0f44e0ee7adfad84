package output

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// A callCounter records what is written to it, until it has an error.
type callCounter struct {
	text  strings.Builder
	calls int
	err   error
}

func (c *callCounter) Write(p []byte) (int, error) {
	c.calls++
	if c.err != nil {
		return 0, c.err
	}
	return c.text.Write(p)
}

func TestWriteBuffered(t *testing.T) {
	const line, lines = "a line\n", 1000
	writeLines := func(result error) func(io.Writer) error {
		return func(w io.Writer) error {
			for range lines {
				_, err := io.WriteString(w, line)
				require.NoError(t, err)
			}
			return result
		}
	}
	errSource, errFull := errors.New("the source fails"), errors.New("the disk is full")
	for _, result := range []error{nil, errSource} {
		var file callCounter
		require.Equal(t, result, writeBuffered(&file, writeLines(result)))
		require.Equal(t, strings.Repeat(line, lines), file.text.String())
		require.Equal(t, 1, file.calls)
	}
	require.Equal(t, errFull, writeBuffered(&callCounter{err: errFull}, writeLines(nil)))
	require.Equal(t, errSource, writeBuffered(&callCounter{err: errFull}, writeLines(errSource)))
}

func TestFileIsNamedWhenComplete(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, strings.Repeat("n", 120))
	env := cli.NewEnv(t.Context(), nil, &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard})
	env.DirFlag = dir
	requireFiles := func(n int) {
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, entries, n)
	}

	err := WriteFile(env, "backup", name, 0, func(w io.Writer) error {
		_, err := io.WriteString(w, "a part")
		require.NoError(t, err)
		require.NoFileExists(t, name)
		return io.ErrShortWrite
	})
	require.ErrorIs(t, err, io.ErrShortWrite)
	requireFiles(0)

	err = WriteFile(env, "backup", name, 0, func(io.Writer) error { return os.WriteFile(name, []byte("faster"), 0o600) })
	require.ErrorContains(t, err, "exists, and is not replaced")
	requireFiles(1)
	contents, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "faster", string(contents))
}

func TestFilesAreAsPrivateAsDatabase(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no modes")
	}
	for fileMode, opts := range map[fs.FileMode][]kv.OpenOption{0o600: nil, 0o640: {kv.GroupAccess()}} {
		p := clitest.NewDirectory(t)
		require.NoError(t, clitest.WriteTo(p.Dir, func(*kv.DB) error { return nil }, opts...))
		p.KV("add", "B")
		out := t.TempDir()
		t.Chdir(out)
		for _, line := range []string{"backup all.tar", "export B b.jsonl", "export B b.csv --format csv", "export B --nats nats"} {
			p.KV(strings.Fields(line)...)
		}
		for _, name := range []string{"all.tar", "b.jsonl", "b.csv", "nats", "nats/backup.json", "nats/stream.arc.s2"} {
			info, err := os.Stat(name)
			require.NoError(t, err)
			assert.Equal(t, fileMode, info.Mode().Perm()&^0o110, name)
		}
	}
}
