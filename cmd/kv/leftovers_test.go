package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/store/filestore/format"
)

func TestFileIsNamedWhenComplete(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, strings.Repeat("n", 120))
	a := newApp(t.Context(), nil, &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard})
	a.directory = dir
	requireFiles := func(n int) {
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, entries, n)
	}

	err := a.writeFile("backup", name, 0, func(w io.Writer) error {
		_, err := io.WriteString(w, "a part")
		require.NoError(t, err)
		require.NoFileExists(t, name)
		return io.ErrShortWrite
	})
	require.ErrorIs(t, err, io.ErrShortWrite)
	requireFiles(0)

	err = a.writeFile("backup", name, 0, func(io.Writer) error { return os.WriteFile(name, []byte("faster"), 0o600) })
	require.ErrorContains(t, err, "exists, and is not replaced")
	requireFiles(1)
	contents, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "faster", string(contents))
}

func TestPipedArchiveIsReadOnlyWhileItIsValid(t *testing.T) {
	t.Parallel()
	dir, _ := openB(t, kv.Config{})
	archive := done(t, dir, "", "backup", "-")
	const firstFile = 1024 // the header and the manifest
	for _, start := range []string{"", archive[:firstFile]} {
		for _, args := range [][]string{{"verify", "-"}, {"revert", "B", "--from", "-", "--force"}} {
			in := strings.NewReader(start + strings.Repeat("junk", 1<<20))
			screen := &ui.Screen{In: in, Out: bufio.NewWriter(io.Discard), Err: io.Discard}
			require.Equal(t, statusFailed, run(t.Context(), append(args, "--dir", dir), screen))
			require.Greater(t, in.Len(), 3<<20)
		}
	}

	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := io.WriteString(w, archive)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	done(t, dir, compressed.String(), "verify", "-")
	compressed.Bytes()[compressed.Len()-5] ^= 1
	require.Contains(t, runIn(t, dir, compressed.String(), "verify", "-").err, "checksum")
}

func TestVerifyOmitsAnIncompleteImport(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.NewReplica(t.Context(), kv.Config{Bucket: "unpublished"}, nil) // hidden, like an import
	require.NoError(t, err)
	archive := archiveOf(t, dir)

	r := runIn(t, dir, "", "verify", archive)
	require.Zero(t, r.status, r.err)
	require.NotContains(t, r.out, "unpublished")
	require.Contains(t, r.err, "lacks bucket unpublished")
	report := decodeObject(t, done(t, dir, "", "verify", archive, "--json"))
	require.Empty(t, report["buckets"])
	require.Equal(t, []any{"unpublished"}, report["incomplete_imports"])
}

func TestVerifyNamesItsDirectory(t *testing.T) {
	t.Parallel()
	dir, _ := openB(t, kv.Config{})
	require.Contains(t, done(t, dir, "", "verify"), "Checked the directory "+dir+"\n")
	require.Equal(t, dir, decodeObject(t, done(t, dir, "", "verify", "--json"))["directory"])

	in, err := os.Open(archiveOf(t, dir))
	require.NoError(t, err)
	defer in.Close()
	var out bytes.Buffer
	require.Zero(t, run(t.Context(), []string{"verify", "--dir", dir}, &ui.Screen{In: in, Out: bufio.NewWriter(&out), Err: io.Discard}))
	require.Contains(t, out.String(), `not standard input, which needs "kv verify -"`)
}

func TestAdviceAfterAKilledRestore(t *testing.T) {
	t.Parallel()
	source, _ := openB(t, kv.Config{})
	archive, dir := archiveOf(t, source), filepath.Join(t.TempDir(), "restored")
	done(t, dir, "", "restore", archive)
	require.NoError(t, os.Truncate(filepath.Join(dir, format.MarkerName), 0))
	for _, args := range [][]string{{"ls"}, {"verify"}, {"add", "C"}, {"restore", archive}, {"repair", filepath.Join(t.TempDir(), "repaired")}} {
		r := runIn(t, dir, "", args...)
		require.Contains(t, r.err, "run that command again", args)
		require.NotContains(t, r.err, "still there", args)
	}
}

func TestVerifyNamesAnIncompleteImportInADirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.NewReplica(t.Context(), kv.Config{Bucket: "unpublished"}, nil) // hidden, like an import
	require.NoError(t, err)

	r := runIn(t, dir, "", "verify")
	require.Zero(t, r.status, r.err)
	require.Contains(t, r.err, "lacks bucket unpublished")
	require.Equal(t, []any{"unpublished"}, decodeObject(t, done(t, dir, "", "verify", "--json"))["incomplete_imports"])
}
