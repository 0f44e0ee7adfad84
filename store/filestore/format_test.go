package filestore_test

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// TestFormatExample checks the example in docs/internals/file-format.md against package format.
func TestFormatExample(t *testing.T) {
	const salt = 0x01234567
	begin := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC).UnixNano()
	appends := []struct {
		records []store.Record
		trim    []uint64
	}{{
		records: []store.Record{
			{Revision: 1, Operation: store.Put, Key: "color", Value: []byte("red"), Created: begin},
			{Revision: 2, Operation: store.Put, Key: "lease", Value: []byte{0xff}, Created: begin + 1, Deadline: begin + 1 + int64(time.Minute)},
		},
	}, {
		records: []store.Record{{Revision: 3, Operation: store.Delete, Key: "color", Created: begin + int64(time.Second)}},
		trim:    []uint64{1},
	}}
	header := format.Header{Number: 1, Salt: salt, Bucket: "demo", Config: []byte(`{"bucket":"demo","history":1}`)}
	segment := header.Encode()
	var frame format.FrameWriter
	var index format.IndexWriter
	index.Reset()
	for _, a := range appends {
		frame.Reset()
		for i := range a.records {
			rec := &a.records[i]
			index.Add(format.EntryOf(rec, int64(len(segment))+frame.Len()))
			frame.Record(rec)
		}
		frame.Trim(a.trim)
		for _, revision := range a.trim {
			index.Trim(revision)
		}
		segment = append(segment, frame.Finish(salt, int64(len(segment)), 0)...)
	}
	end := int64(len(segment))
	segment = append(segment, index.Finish(salt, end, 0)...)
	require.Equal(t, hex.Dump(dumped(t, documented(t, "hexdump"))), hex.Dump(segment))

	manifest := format.Manifest{
		Bucket: "demo", Config: header.Config, Newest: 3,
		Segments: []format.Segment{{Number: 1, Salt: salt, Size: int64(len(segment)), Index: end}},
	}
	text, err := manifest.Encode()
	require.NoError(t, err)
	require.Equal(t, documented(t, "json"), string(text))
}

// documented returns the first code block of a language in docs/internals/file-format.md.
func documented(t *testing.T, language string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/internals/file-format.md")
	require.NoError(t, err)
	match := regexp.MustCompile("(?ms)^```" + language + "\r?\n(.*?)^```").FindSubmatch(text)
	require.NotNil(t, match)
	return strings.ReplaceAll(string(match[1]), "\r\n", "\n")
}

// dumped returns the bytes of a hex dump. A line has an offset, hexadecimal bytes and, after two
// spaces, a comment.
func dumped(t *testing.T, dump string) (data []byte) {
	t.Helper()
	for line := range strings.Lines(dump) {
		_, line, _ = strings.Cut(line, "  ")
		line, _, _ = strings.Cut(strings.TrimSpace(line), "  ")
		part, err := hex.DecodeString(strings.ReplaceAll(line, " ", ""))
		require.NoError(t, err)
		data = append(data, part...)
	}
	return data
}

// TestReader compares testdata/reader.py, which follows the documented format, with package kv.
// Both read the golden directories, a new one, its state after power cuts, and copies with a
// flipped bit.
func TestReader(t *testing.T) {
	testsize.SkipUnlessFull(t)
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("python3 is not installed")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	disk := crashfs.New()
	images := []*crashfs.FS{disk}
	var mu sync.Mutex
	synctest.Test(t, func(t *testing.T) {
		disk.Before(func(c crashfs.Call) {
			mu.Lock()
			defer mu.Unlock()
			if c.Kind.Changes() && rng.IntN(40) == 0 {
				images = append(images, disk.Mix(rng))
			}
		})
		fillGolden(t, disk)
		images = append(images, crashGolden(t, disk.Everything()))
	})
	for range 3 * len(images) {
		images = append(images, flipped(t, images[rng.IntN(len(images))], rng))
	}
	dirs := slices.Clone(golden)
	tmp := t.TempDir()
	for i, image := range images {
		dirs = append(dirs, filepath.Join(tmp, fmt.Sprint(i)))
		save(t, image, dirs[len(dirs)-1])
	}

	output, err := exec.Command(python, append([]string{"testdata/reader.py"}, dirs...)...).Output()
	require.NoError(t, err)
	texts := strings.Split(strings.ReplaceAll(string(output), "\r\n", "\n"), "\n\n")
	require.Len(t, texts, len(dirs)+1)
	damaged := 0
	for i, dir := range dirs {
		var want string
		db, err := kv.OpenReadOnly(dir)
		if err == nil {
			want, err = export(t, db)
		}
		if reason, ok := strings.CutPrefix(texts[i], "damaged: "); ok || err != nil {
			require.True(t, ok, "reader.py reads %s, but package kv: %v", dir, err)
			require.Error(t, err, "reader.py: %s", reason)
			damaged++
			continue
		}
		require.Equal(t, want, exportedAgain(t, texts[i]))
	}
	t.Log(len(dirs), "directories,", damaged, "damaged")
}

// flipped returns an image with a flipped bit.
func flipped(t *testing.T, disk *crashfs.FS, rng *rand.Rand) *crashfs.FS {
	disk = disk.Everything()
	if files := disk.Files(); len(files) > 0 {
		name := files[rng.IntN(len(files))].Name
		if data := must(disk.ReadFile(name)); len(data) > 0 {
			data[rng.IntN(len(data))] ^= 1 << rng.IntN(8)
			require.NoError(t, disk.WriteFile(name, data))
		}
	}
	return disk
}

// exportedAgain returns the export of imported buckets.
func exportedAgain(t *testing.T, text string) string {
	t.Helper()
	db := kv.New()
	const first = `{"format"`
	for _, bucket := range strings.Split(text, first)[1:] {
		_, err := db.Import(t.Context(), strings.NewReader(first+bucket))
		require.NoError(t, err)
	}
	return exported(t, db)
}
