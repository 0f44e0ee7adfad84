package clitest

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/internal/testkit/apitest"
)

// TempFile writes a file to a new directory, and returns its path.
func TempFile(t testing.TB, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// ReadText returns the content of a file.
func ReadText(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}

// WriteTo opens a directory for writing and calls f.
func WriteTo(dir string, f func(*kv.DB) error, opts ...kv.OpenOption) error {
	o := backend.Opening{Dir: dir, Options: append(opts, kv.LoadOnDemand())}
	return o.WriteAlone(f)
}

// OpenB creates a database with the bucket B, which stays open.
func OpenB(t *testing.T, cfg kv.Config) (dir string, b *kv.Bucket) {
	dir = t.TempDir()
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return dir, apitest.NewBucket(t, db, cfg)
}

// ArchiveOf backs up a directory, and returns the name of the archive.
func ArchiveOf(t *testing.T, dir string) string {
	name := filepath.Join(t.TempDir(), "backup.tar")
	Done(t, dir, "", "backup", name)
	return name
}

// DirectoryText describes everything in a directory that reading must not change.
func DirectoryText(dir string) (string, error) {
	var b strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		var data []byte
		if d.Type().IsRegular() {
			if data, err = os.ReadFile(path); err != nil {
				return err
			}
		}
		name, err := filepath.Rel(dir, path)
		fmt.Fprintf(&b, "%s %v %d %v %x\n", name, info.Mode(), len(data), info.ModTime(), sha256.Sum256(data))
		return err
	})
	return b.String(), err
}

// CorruptText flips a bit of a text in the one file that matches a pattern and contains it.
func CorruptText(t *testing.T, pattern, text string) (file string) {
	files, err := filepath.Glob(pattern)
	require.NoError(t, err)
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		if at := bytes.Index(data, []byte(text)); at >= 0 {
			data[at] ^= 1
			require.NoError(t, os.WriteFile(file, data, 0o600))
			return file
		}
	}
	require.FailNow(t, "no file has the text", text)
	return ""
}

// A Verification is the output of "kv verify --json" for a repository.
type Verification struct {
	OK     bool
	Points int
	Newest time.Time
	Age    float64 `json:"age_seconds"`
	Spans  []struct{ From, To time.Time }
	Damage []struct{ File string }
	Stale  []struct{ Bucket string }
}

// Verified returns the report on a repository.
func Verified(t *testing.T, points string) (v Verification) {
	t.Helper()
	r := RunIn(t, t.TempDir(), "", "verify", points, "--json")
	require.NoError(t, json.Unmarshal([]byte(r.Out), &v), r.Err)
	require.Equal(t, v.OK, r.Status == cli.StatusDone, r.Err)
	return v
}

// SavePoint adds a point, and returns its time for --at.
func SavePoint(t *testing.T, dir, points string) string {
	Done(t, dir, "", "backup", points, "--keep", "1h")
	return Verified(t, points).Newest.Format(time.RFC3339Nano)
}
