package backups

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestCompressedFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "Bucket1")
	clitest.Done(t, dir, "", "put", "Bucket1", "Key1", "Value1")
	var backup, export bytes.Buffer
	for command, to := range map[string]*bytes.Buffer{"backup -": &backup, "export Bucket1": &export} {
		w := gzip.NewWriter(to)
		_, err := w.Write([]byte(clitest.Done(t, dir, "", strings.Fields(command)...)))
		require.NoError(t, err)
		require.NoError(t, w.Close())
	}
	file := filepath.Join(t.TempDir(), "backup.tar.gz")
	require.NoError(t, os.WriteFile(file, backup.Bytes(), 0o600))
	restored := filepath.Join(t.TempDir(), "restored")
	clitest.Done(t, restored, "", "restore", file)
	require.Equal(t, "Value1", clitest.Done(t, restored, "", "get", "Bucket1", "Key1", "--raw"))
	clitest.Done(t, restored, export.String(), "import", "--as", "Bucket2")
	text := clitest.Done(t, dir, "", "export", "Bucket1")
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	for name, saved := range map[string]string{"Editor": "\ufeff" + text, "PowerShell": utf16} {
		clitest.Done(t, restored, saved, "import", "--as", name)
		clitest.Done(t, restored, saved, "import", "--into", name)
	}
	require.Equal(t, "Value1", clitest.Done(t, restored, "", "get", "Bucket2", "Key1", "--raw"))
}
