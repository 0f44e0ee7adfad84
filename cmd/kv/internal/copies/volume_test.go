package copies_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestVolumeIsNotCalledCorrupt(t *testing.T) {
	t.Parallel()
	volume := t.TempDir()
	store := filepath.Join("data", "nats")
	require.NoError(t, os.CopyFS(filepath.Join(volume, store), os.DirFS(shopAndFlags(t))))
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	files := tar.NewWriter(zipped)
	require.NoError(t, files.AddFS(os.DirFS(volume)))
	require.NoError(t, files.Close())
	require.NoError(t, zipped.Close())
	archive := clitest.TempFile(t, "volume.tgz", packed.String())

	for _, args := range [][]string{
		{"import", volume},
		{"ls", "--dir", volume},
		{"repair", t.TempDir(), "--dir", volume},
		{"verify", archive},
		{"import", archive},
		{"restore", archive},
		{"ls", "--dir", archive},
		{"repair", t.TempDir(), "--dir", archive},
	} {
		dir := t.TempDir()
		if at := slices.Index(args, "--dir"); at >= 0 {
			dir = args[at+1]
			args = args[:at]
		}
		r := clitest.RunIn(t, dir, "", args...)
		require.Equal(t, cli.StatusFailed, r.Status, args)
		require.Contains(t, r.Err, store, args)
		require.NotContains(t, r.Out+r.Err, "corrupt", args)
	}
	require.Contains(t, clitest.RunIn(t, t.TempDir(), "", "import", t.TempDir()).Err, "is neither")
}

func TestOtherArchivesAreNotCalledCorrupt(t *testing.T) {
	t.Parallel()
	for _, magic := range []string{"PK\x03\x04", "BZh9", "\xfd7zXZ", "(\xb5/\xfd"} {
		archive := clitest.TempFile(t, "volume", magic+string(make([]byte, 2000)))
		for _, command := range []string{"ls", "verify"} {
			require.Contains(t, clitest.RunIn(t, archive, "", command).Err, "unpack it first")
		}
	}
}

func TestExportIsNotCalledCorrupt(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.RunIn(t, dir, "", "add", "shop")
	clitest.RunIn(t, dir, "", "put", "shop", "tea", "3")
	export := clitest.RunIn(t, dir, "", "export", "shop").Out
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	_, err := zipped.Write([]byte(export))
	require.NoError(t, err)
	require.NoError(t, zipped.Close())
	for content, advice := range map[string]string{
		export:          "kv import",
		packed.String(): "kv import",
		clitest.RunIn(t, dir, "", "export", "shop", "--format", "csv").Out: "kv load",
	} {
		file := clitest.TempFile(t, "before", content)
		for _, r := range []clitest.Result{
			clitest.RunIn(t, dir, "", "revert", "shop", "--from", file, "--force"),
			clitest.RunIn(t, dir, "", "verify", file),
			clitest.RunIn(t, dir, content, "verify", "-"),
			clitest.RunIn(t, file, "", "ls"),
		} {
			require.Equal(t, cli.StatusFailed, r.Status, r.Err)
			require.Contains(t, r.Err, advice)
			require.NotContains(t, r.Out+r.Err, "corrupt")
		}
	}
}
