package backups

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
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/format"
)

func TestPipedArchiveIsReadOnlyWhileItIsValid(t *testing.T) {
	t.Parallel()
	dir, _ := clitest.OpenB(t, kv.Config{})
	archive := clitest.Done(t, dir, "", "backup", "-")
	const firstFile = 1024 // the header and the manifest
	for _, start := range []string{"", archive[:firstFile]} {
		for _, args := range [][]string{{"verify", "-"}, {"revert", "B", "--from", "-", "--force"}} {
			in := strings.NewReader(start + strings.Repeat("junk", 1<<20))
			screen := &ui.Screen{In: in, Out: bufio.NewWriter(io.Discard), Err: io.Discard}
			require.Equal(t, cli.StatusFailed, clitest.Run(t.Context(), append(args, "--dir", dir), screen))
			require.Greater(t, in.Len(), 3<<20)
		}
	}

	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := io.WriteString(w, archive)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	clitest.Done(t, dir, compressed.String(), "verify", "-")
	compressed.Bytes()[compressed.Len()-5] ^= 1
	require.Contains(t, clitest.RunIn(t, dir, compressed.String(), "verify", "-").Err, "checksum")
}

func TestVerifyOmitsAnIncompleteImport(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.NewReplica(t.Context(), kv.Config{Bucket: "unpublished"}, nil) // hidden, like an import
	require.NoError(t, err)
	archive := clitest.ArchiveOf(t, dir)

	r := clitest.RunIn(t, dir, "", "verify", archive)
	require.Zero(t, r.Status, r.Err)
	require.NotContains(t, r.Out, "unpublished")
	require.Contains(t, r.Err, "lacks bucket unpublished")
	report := clitest.DecodeObject(t, clitest.Done(t, dir, "", "verify", archive, "--json"))
	require.Empty(t, report["buckets"])
	require.Equal(t, []any{"unpublished"}, report["incomplete_imports"])
}

func TestVerifyNamesItsDirectory(t *testing.T) {
	t.Parallel()
	dir, _ := clitest.OpenB(t, kv.Config{})
	require.Contains(t, clitest.Done(t, dir, "", "verify"), "Checked the directory "+dir+"\n")
	require.Equal(t, dir, clitest.DecodeObject(t, clitest.Done(t, dir, "", "verify", "--json"))["directory"])

	in, err := os.Open(clitest.ArchiveOf(t, dir))
	require.NoError(t, err)
	defer in.Close()
	var out bytes.Buffer
	require.Zero(t, clitest.Run(t.Context(), []string{"verify", "--dir", dir}, &ui.Screen{In: in, Out: bufio.NewWriter(&out), Err: io.Discard}))
	require.Contains(t, out.String(), `not standard input, which needs "kv verify -"`)
}

func TestAdviceAfterAKilledRestore(t *testing.T) {
	t.Parallel()
	source, _ := clitest.OpenB(t, kv.Config{})
	archive, dir := clitest.ArchiveOf(t, source), filepath.Join(t.TempDir(), "restored")
	clitest.Done(t, dir, "", "restore", archive)
	require.NoError(t, os.Truncate(filepath.Join(dir, format.MarkerName), 0))
	for _, args := range [][]string{{"ls"}, {"verify"}, {"add", "C"}, {"restore", archive}, {"repair", filepath.Join(t.TempDir(), "repaired")}} {
		r := clitest.RunIn(t, dir, "", args...)
		require.Contains(t, r.Err, "run that command again", args)
		require.NotContains(t, r.Err, "still there", args)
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

	r := clitest.RunIn(t, dir, "", "verify")
	require.Zero(t, r.Status, r.Err)
	require.Contains(t, r.Err, "lacks bucket unpublished")
	require.Equal(t, []any{"unpublished"}, clitest.DecodeObject(t, clitest.Done(t, dir, "", "verify", "--json"))["incomplete_imports"])
}
