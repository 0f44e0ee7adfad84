package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// pipe runs a command with standard input.
func (p *place) pipe(in io.Reader, line string) result {
	var out, err bytes.Buffer
	screen := &ui.Screen{In: in, Out: bufio.NewWriter(&out), Err: &err}
	status := run(p.t.Context(), slices.Concat(strings.Fields(line), p.flags), screen)
	return result{status, out.String(), err.String()}
}

// An endless input fails if more than a number of bytes is read.
type endless struct{ allowed int }

func (e *endless) Read(p []byte) (int, error) {
	e.allowed -= len(p)
	if e.allowed < 0 {
		return 0, errors.New("read too far")
	}
	return copy(p, bytes.Repeat([]byte("x"), len(p))), nil
}

func TestEndlessInputIsRejected(t *testing.T) {
	t.Parallel()
	p := newDirectory(t)
	p.kv("add", "B", "--max-value-size", "1KiB")
	const lines = `{"key":"a","value":"1"}` + "\n" + `{"key":"b","value":"`
	for _, c := range []struct {
		line, start, message string
		mebibytes            int
	}{
		{"put B k", "", "exceeds 1024 bytes", 1},
		{"create B k", "", "exceeds 1024 bytes", 1},
		{"update B k", "", "exceeds 1024 bytes", 1},
		{"import --into B", lines, "a value of at most 1024 bytes", 3},
		{"import --into B", "", "not a JSON object", 1},
		{"import", "{", "more than 16777216 bytes", 17},
		{"load B - --format yaml", "a: ", "exceeds 16 MiB", 17},
		{"load B - --format csv", "key,value\na,\"", "line 2: the row has more than 64 MiB: is a quote not closed?", 65},
	} {
		r := p.pipe(io.MultiReader(strings.NewReader(c.start), &endless{c.mebibytes << 20}), c.line)
		require.Equal(t, 1, r.status, c.line)
		require.Contains(t, r.err, c.message, c.line)
	}
	require.Contains(t, p.kv("info", "B").out, "Values Stored: 0")
}

func TestValueAtTheLimit(t *testing.T) {
	p := newDirectory(t)
	p.kv("add", "B", "--max-value-size", "128KiB")
	value := strings.Repeat("\x01", 128<<10)
	require.Zero(t, p.pipe(strings.NewReader(value), "put B k").status)
	require.Contains(t, p.pipe(strings.NewReader(value+"x"), "put B k").err, "exceeds 131072 bytes")
	export := p.kv("export", "B").out
	require.Zero(t, p.pipe(strings.NewReader(export), "import --into B").status)
	require.Equal(t, value, p.kv("get", "B", "k", "--raw").out)
}

func TestTruncatedPipeWritesNothing(t *testing.T) {
	p := newDirectory(t)
	p.kv("add", "B")
	for line, text := range map[string]string{
		"import --into B": `{"key":"a","value":"1"}` + "\n", "load B -": `{"a":"1"}`, "load B - --format csv": "key,value\na,1\n",
	} {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, err := io.WriteString(w, text+strings.Repeat("\n", 200_000))
		require.NoError(t, errors.Join(err, w.Flush()))
		r := p.pipe(&compressed, line)
		require.Equal(t, 1, r.status, line)
		require.Contains(t, r.err, "the gzip file is truncated", line)
	}
	require.Contains(t, p.kv("info", "B").out, "Values Stored: 0")
}

func TestHugeSideFilesAreRejected(t *testing.T) {
	file := tempFile(t, "backup.json", "")
	require.NoError(t, os.Truncate(file, 65<<20))
	require.Contains(t, newDirectory(t).try("import", filepath.Dir(file)).err, "exceeds 64 MiB")
	require.Contains(t, newServer(t).try("ls", "--creds", file).err, "exceeds 16 MiB")
}
