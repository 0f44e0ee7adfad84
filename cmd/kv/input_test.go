package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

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
	p := clitest.NewDirectory(t)
	p.KV("add", "B", "--max-value-size", "1KiB")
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
		r := p.Pipe(io.MultiReader(strings.NewReader(c.start), &endless{c.mebibytes << 20}), c.line)
		require.Equal(t, 1, r.Status, c.line)
		require.Contains(t, r.Err, c.message, c.line)
	}
	require.Contains(t, p.KV("info", "B").Out, "Values Stored: 0")
}

func TestTruncatedPipeWritesNothing(t *testing.T) {
	p := clitest.NewDirectory(t)
	p.KV("add", "B")
	for line, text := range map[string]string{
		"import --into B": `{"key":"a","value":"1"}` + "\n", "load B -": `{"a":"1"}`, "load B - --format csv": "key,value\na,1\n",
	} {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, err := io.WriteString(w, text+strings.Repeat("\n", 200_000))
		require.NoError(t, errors.Join(err, w.Flush()))
		r := p.Pipe(&compressed, line)
		require.Equal(t, 1, r.Status, line)
		require.Contains(t, r.Err, "the gzip file is truncated", line)
	}
	require.Contains(t, p.KV("info", "B").Out, "Values Stored: 0")
}

func TestHugeSideFilesAreRejected(t *testing.T) {
	file := clitest.TempFile(t, "backup.json", "")
	require.NoError(t, os.Truncate(file, 65<<20))
	require.Contains(t, clitest.NewDirectory(t).Try("import", filepath.Dir(file)).Err, "exceeds 64 MiB")
	require.Contains(t, clitest.NewServer(t).Try("ls", "--creds", file).Err, "exceeds 16 MiB")
}
