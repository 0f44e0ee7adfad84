package filestore_test

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// contents returns the contents of all files whose paths have a prefix.
func contents(t testing.TB, disk *crashfs.FS, prefix string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, f := range disk.Files() {
		if strings.HasPrefix(filepath.ToSlash(f.Name), prefix) {
			data, err := disk.ReadFile(f.Name)
			require.NoError(t, err)
			all[f.Name] = string(data)
		}
	}
	return all
}

// Swapped files and a copy of a bucket's directory are damage for both Open and Verify. Repair
// still copies only original records.
func TestMisplacedFiles(t *testing.T) {
	x := newSound(t)
	check := func(what string, disk *crashfs.FS) {
		_, err := read("db", filestore.Options{FS: disk})
		require.ErrorIs(t, err, store.ErrCorrupt, what)
		report, err := filestore.Verify(t.Context(), "db", filestore.ToolOptions{FS: disk})
		require.NoError(t, err, what)
		require.ErrorIs(t, report.Err(), store.ErrCorrupt, what)
		_, err = filestore.Repair(t.Context(), "db", "new", filestore.ToolOptions{FS: disk})
		require.NoError(t, err, what)
		for name, s := range mustRead(t, "new", filestore.Options{FS: disk}) {
			for _, rec := range s.Records {
				require.Equal(t, x.ever[key(name, rec.Revision)], rec, what)
			}
		}
	}
	for i, a := range x.files {
		for _, b := range x.files[:i] {
			if filepath.Dir(a) != "db" {
				disk := x.disk.Everything()
				now := contents(t, disk, "")
				require.NoError(t, errors.Join(disk.WriteFile(a, []byte(now[b])), disk.WriteFile(b, []byte(now[a]))))
				check(a+" and "+b, disk)
			}
		}
	}
	disk := x.disk.Everything()
	require.NoError(t, disk.MakeDir("db/7-b"))
	for name, data := range contents(t, disk, "db/1-b/") {
		require.NoError(t, disk.WriteFile(strings.Replace(name, "1-b", "7-b", 1), []byte(data)))
	}
	check("a copied bucket", disk)
}

// A segment of a bucket with the same name, but from another directory, is damage. Else it would pass
// for one that ends in an incomplete write, and the bucket would be empty.
func TestSegmentOfAnotherDirectory(t *testing.T) {
	const file = "db/1-b/00000001.seg"
	disk, other := crashfs.New(), crashfs.New()
	newBucket(t, filestore.Options{FS: disk}).put(100)
	newBucket(t, filestore.Options{FS: other}).put(100)
	disk = disk.Everything()
	require.NoError(t, disk.WriteFile(file, must(other.ReadFile(file))))
	_, err := read("db", filestore.Options{FS: disk})
	require.ErrorIs(t, err, store.ErrCorrupt)
}

// Without a manifest, Repair takes the name and the configuration of a bucket from its segments.
func TestRepairWithoutManifests(t *testing.T) {
	x := newSound(t)
	x.disk = x.disk.Everything()
	require.NoError(t, x.disk.MakeDir("db/9-some photos"))
	require.NoError(t, x.disk.WriteFile("db/9-some photos/00000001.seg", []byte("text")))
	for _, file := range x.files {
		if filepath.Base(file) == "MANIFEST" {
			require.NoError(t, x.disk.Remove(file))
		}
	}
	wrong := errors.New("wrong")
	report, err := filestore.Repair(t.Context(), "db", "new", filestore.ToolOptions{
		FS: x.disk,
		DefaultConfig: func(bucket string, earlier []byte) []byte {
			if earlier != nil {
				return earlier
			}
			return []byte("default of " + bucket)
		},
		CheckConfig: func(bucket string, config []byte) error {
			if bucket == "Log" {
				return wrong
			}
			return nil
		},
	})
	require.NoError(t, err)
	got := mustRead(t, "new", filestore.Options{FS: x.disk})
	require.Equal(t, x.want["b"], got["b"])
	require.Equal(t, x.want["Log"].Records, got["Log"].Records)
	require.Equal(t, "default of Log", got["Log"].Config)
	require.Equal(t, ".seg", filepath.Ext(report.Buckets[0].ConfigFrom))
	require.Equal(t, "default", report.Buckets[1].ConfigFrom)
	require.Len(t, got, 2)
}

// A badDisk fails to read some bytes of a file.
type badDisk struct {
	*crashfs.FS
	file     string
	from, to int64
}

type badFile struct {
	vfs.File
	badDisk
}

func (d badDisk) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	if err == nil && filepath.Clean(name) == filepath.Clean(d.file) {
		f = badFile{f, d}
	}
	return f, err
}

// ReadAt returns the bytes before the bad ones, as the system does.
func (f badFile) ReadAt(p []byte, off int64) (n int, err error) {
	if off >= f.to || off+int64(len(p)) <= f.from {
		return f.File.ReadAt(p, off)
	}
	if off < f.from {
		n, _ = f.File.ReadAt(p[:f.from-off], off)
	}
	return n, syscall.EIO
}

// An unreadable part of a file is an error for Verify, and damage for Repair.
func TestUnreadableSectors(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
	b.overwrite(30, 30, 1000)
	require.NoError(t, b.backend.Close())
	bad := badDisk{disk, "db/1-b/00000001.seg", 9000, 9100} // in the third block of 4096 bytes
	_, err := filestore.Verify(t.Context(), "db", filestore.ToolOptions{FS: bad})
	require.ErrorIs(t, err, syscall.EIO)
	report, err := filestore.Repair(t.Context(), "db", "new", filestore.ToolOptions{FS: bad})
	require.NoError(t, err)
	want := maps.Clone(b.want)
	for _, d := range report.Damage {
		for _, lost := range d.Lost {
			maps.DeleteFunc(want, func(r uint64, _ store.Record) bool { return lost.First <= r && r <= lost.Last })
		}
	}
	require.GreaterOrEqual(t, len(want), 24)
	require.Equal(t, slices.Sorted(maps.Keys(want)), revisionsOf(mustRead(t, "new", filestore.Options{FS: disk})["b"].Records))
}

// An attachment describes the records of its bucket, so it is wrong if some of them may be lost.
func TestRepairCopiesTheAttachmentsOfOnlyAnIntactBucket(t *testing.T) {
	for name, c := range map[string]struct {
		corrupt, unreadable string // files
		want                string
	}{
		"intact":                   {want: "attached"},
		"a corrupt segment":        {corrupt: "db/1-b/00000001.seg"},
		"a corrupt manifest":       {corrupt: "db/1-b/MANIFEST"},
		"a corrupt journal":        {corrupt: "db/" + format.JournalName},
		"an unreadable attachment": {unreadable: bucketdir.AttachmentPath("db/1-b", "note")},
	} {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk})
		b.overwrite(3, 3, 10)
		require.NoError(t, b.ValueReader.(store.Attacher).Attach("note", []byte("attached")))
		require.NoError(t, b.backend.Close())
		if c.corrupt != "" {
			require.NoError(t, disk.WriteFile(c.corrupt, []byte(strings.Repeat("garbage", 100))))
		}
		report, err := filestore.Repair(t.Context(), "db", "new", filestore.ToolOptions{FS: badDisk{disk, c.unreadable, 0, 1}})
		require.NoError(t, err, name)
		require.Equal(t, c.want == "", len(report.Damage) > 0, name)
		copied, _ := disk.ReadFile(bucketdir.AttachmentPath("new/1-b", "note"))
		require.Equal(t, c.want, string(copied), name)
	}
}

// Repair writes only to an empty directory outside the damaged one.
func TestRepairWhere(t *testing.T) {
	disk := newSound(t).disk
	require.NoError(t, errors.Join(disk.MakeDir("full"), disk.WriteFile("full/file", nil), disk.MakeDir("empty")))
	before := contents(t, disk, "")
	for _, c := range []struct {
		src, dst string
		want     error
	}{
		{"db", "full", fs.ErrExist},
		{"db", "db", fs.ErrExist},
		{"db", "db/new", nil},
		{"nowhere", "new", fs.ErrNotExist},
		{"empty", "new", store.ErrNoDatabase},
		{"full", "new", store.ErrNoDatabase},
	} {
		_, err := filestore.Repair(t.Context(), c.src, c.dst, filestore.ToolOptions{FS: disk})
		require.Error(t, err, "%v", c)
		if c.want != nil {
			require.ErrorIs(t, err, c.want, "%v", c)
		}
	}
	require.Equal(t, before, contents(t, disk, ""))
	_, err := filestore.Repair(t.Context(), "db", "empty", filestore.ToolOptions{FS: disk})
	require.NoError(t, err)

	b := newBucket(t, filestore.Options{FS: unsynced{}})
	l := filepath.Join(t.TempDir(), "link")
	link(t, b.dir, l)
	require.NoError(t, b.backend.Close())
	_, err = filestore.Repair(t.Context(), b.dir, filepath.Join(l, "new"), filestore.ToolOptions{})
	require.ErrorContains(t, err, "inside of "+b.dir)
}

// After any error of Repair, the new directory is empty and the other one unchanged. Restore uses
// the same code.
func TestRepairThatFails(t *testing.T) {
	x := newSound(t)
	before := contents(t, x.disk, "")
	check := func(disk *crashfs.FS, err, want error) {
		require.ErrorIs(t, err, want)
		require.Equal(t, before, contents(t, disk, ""))
		require.Empty(t, disk.Unclosed())
	}
	for n := 1; ; n += 3 {
		disk := x.disk.Everything()
		var failed atomic.Bool // some files are written concurrently
		disk.Before(func(c crashfs.Call) {
			isLocking := c.Kind == crashfs.Lock || c.Kind == crashfs.Unlock // the copy can be complete by then
			if c.N >= n && c.Kind.Changes() && !isLocking && failed.CompareAndSwap(false, true) {
				disk.Fail(c.N, syscall.EIO)
			}
		})
		_, err := filestore.Repair(t.Context(), "db", "new", filestore.ToolOptions{FS: disk})
		if !failed.Load() {
			require.NoError(t, err)
			break
		}
		if err != nil {
			check(disk, err, syscall.EIO)
		}
	}
	for n := 1; ; n++ {
		disk := x.disk.Everything()
		ctx, cancel := context.WithCancel(t.Context())
		reports, last := 0, int64(0)
		_, err := filestore.Repair(ctx, "db", "new", filestore.ToolOptions{FS: disk, Progress: func(done, total int64) {
			require.True(t, last <= done && done <= total)
			last = done
			if reports++; reports == n {
				cancel()
			}
		}})
		cancel()
		if reports < n {
			require.NoError(t, err)
			return
		}
		check(disk, err, context.Canceled)
	}
}
