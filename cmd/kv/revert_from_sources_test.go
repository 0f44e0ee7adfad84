package main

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
	source, b := openB(t, kv.Config{})
	var archive string
	var data []byte
	var ends []int64
	for _, value := range []string{"older", "latest"} {
		_, err := b.PutString(t.Context(), "k", value)
		require.NoError(t, err)
		archive = archiveOf(t, source)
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
			r := runIn(t, dir, "", args...)
			require.Equal(t, statusFailed, r.status, r.out)
			require.Contains(t, r.err, "is corrupt")
		})
	}
}

// Just after midnight, 23:50 is not the time that the user means.
func TestFutureTimeOfAPointIsPointedOut(t *testing.T) {
	t.Parallel()
	dir, _ := openB(t, kv.Config{})
	points := t.TempDir()
	savePoint(t, dir, points)
	for ahead, noted := range map[time.Duration]bool{0: false, time.Hour: true} {
		at := time.Now().Add(ahead).Format(time.RFC3339)
		r := runIn(t, t.TempDir(), "", "restore", points, "--at", at)
		require.Equal(t, statusDone, r.status, r.err)
		require.Equal(t, noted, strings.Contains(r.err, "is in the future"), r.err)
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
			p := newServer(t)
			p.kv(append([]string{"add", "B"}, settings...)...)
			p.kv("create", "B", "price", "first")
			p.kv("update", "B", "price", "good", "1")
			p.kv("create", "B", "token", "good", "--ttl", "1h")
			backup := filepath.Join(t.TempDir(), "monday")
			p.kv("export", "B", "--to-dir", backup)
			require.Contains(t, p.kv("revert", "B", "--from", backup, "--force").err, "Nothing is different")

			p.kv("put", "B", "price", "bad")
			p.kv("del", "B", "token", "--force")
			require.Contains(t, p.kv("revert", "B", "--from", backup, "--force").err, "Changed 2 keys")
			require.Equal(t, "good", p.kv("get", "B", "price", "--raw").out)
			require.Contains(t, p.kv("get", "B", "token", "--json").out, "expires")
			require.Contains(t, p.kv("revert", "B", "--from", backup, "--force").err, "Nothing is different")
		})
	}
}
