package keys

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/input"
)

// endOfSegment returns the offset after the first segment in an archive.
func endOfSegment(t *testing.T, archive []byte) int64 {
	source := bytes.NewReader(archive)
	files := tar.NewReader(source)
	for {
		h, err := files.Next()
		require.NoError(t, err)
		if strings.HasSuffix(h.Name, ".seg") {
			return source.Size() - int64(source.Len()) + h.Size
		}
	}
}

// In a directory, zeros after the frames are preallocated space. In an archive they are lost frames.
func TestArchiveThatEndsInZerosYieldsNoOlderValue(t *testing.T) {
	t.Parallel()
	source, b := clitest.OpenB(t, kv.Config{})
	var archive string
	var data []byte
	var ends []int64
	for _, value := range []string{"older", "latest"} {
		_, err := b.PutString(t.Context(), "k", value)
		require.NoError(t, err)
		archive = clitest.ArchiveOf(t, source)
		data, err = os.ReadFile(archive)
		require.NoError(t, err)
		ends = append(ends, endOfSegment(t, data))
	}
	clear(data[ends[0]:ends[1]])
	require.NoError(t, os.WriteFile(archive, data, 0o600))

	for dir, args := range map[string][]string{
		source:      {"revert", "B", "--from", archive, "--dry-run"},
		t.TempDir(): {"restore", archive},
		t.TempDir(): {"verify", archive},
	} {
		t.Run(args[0], func(t *testing.T) {
			r := clitest.RunIn(t, dir, "", args...)
			require.Equal(t, cli.StatusFailed, r.Status, r.Out)
			require.Contains(t, r.Err, "is corrupt")
		})
	}
}

// Just after midnight, 23:50 is not the time that the user means.
func TestFutureTimeOfAPointIsPointedOut(t *testing.T) {
	t.Parallel()
	dir, _ := clitest.OpenB(t, kv.Config{})
	points := t.TempDir()
	clitest.SavePoint(t, dir, points)
	for ahead, noted := range map[time.Duration]bool{0: false, time.Hour: true} {
		at := time.Now().Add(ahead).Format(time.RFC3339)
		r := clitest.RunIn(t, t.TempDir(), "", "restore", points, "--at", at)
		require.Equal(t, cli.StatusDone, r.Status, r.Err)
		require.Equal(t, noted, strings.Contains(r.Err, "is in the future"), r.Err)
	}
}

func TestRevertFromAnExportOfTheServer(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string][]string{
		"plain":        {"--marker-ttl", "1s"},
		"transactions": {"--transactions", "--history", "3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := clitest.NewServer(t)
			p.KV(append([]string{"add", "B"}, settings...)...)
			p.KV("create", "B", "price", "first")
			p.KV("update", "B", "price", "good", "1")
			p.KV("create", "B", "token", "good", "--ttl", "1h")
			backup := filepath.Join(t.TempDir(), "monday")
			p.KV("export", "B", "--to-dir", backup)
			require.Contains(t, p.KV("revert", "B", "--from", backup, "--force").Err, "Nothing is different")

			p.KV("put", "B", "price", "bad")
			p.KV("del", "B", "token", "--force")
			require.Contains(t, p.KV("revert", "B", "--from", backup, "--force").Err, "Changed 2 keys")
			require.Equal(t, "good", p.KV("get", "B", "price", "--raw").Out)
			require.Contains(t, p.KV("get", "B", "token", "--json").Out, "expires")
			require.Contains(t, p.KV("revert", "B", "--from", backup, "--force").Err, "Nothing is different")
		})
	}
}

func TestRevertFromAnArchiveThatIsRewritten(t *testing.T) {
	t.Parallel()
	archiveOf := func(value string) (name string, content []byte) {
		p := clitest.NewDirectory(t)
		p.KV("add", "B")
		p.KV("put", "B", "a", value)
		name = filepath.Join(t.TempDir(), "backup.tar")
		p.KV("backup", name)
		content, err := os.ReadFile(name)
		require.NoError(t, err)
		return name, content
	}
	name, same := archiveOf("old")
	p := clitest.NewServer(t)
	p.KV("add", "B")
	p.KV("put", "B", "a", "bad")
	revert := []string{"revert", "B", ">", "--from", name, "--force"}

	p.RewritingAt("CONNECT", name, same).KV(revert...)
	require.Equal(t, "a,old", p.Values())

	p.KV("put", "B", "a", "bad")
	require.Contains(t, p.RewritingAt("CONNECT", name, same[:len(same)/4]).Try(revert...).Err, input.ErrFileChanged.Error())
	require.Equal(t, "a,bad", p.Values())
}
