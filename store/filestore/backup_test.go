package filestore_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// backup returns the archive of a directory.
func backup(t testing.TB, backend *filestore.Backend) []byte {
	t.Helper()
	var archive bytes.Buffer
	require.NoError(t, backend.Backup(t.Context(), &archive))
	return archive.Bytes()
}

// restore restores an archive into the directory "db" of a disk.
func restore(t testing.TB, disk *crashfs.FS, archive []byte) error {
	t.Helper()
	return filestore.Restore(t.Context(), bytes.NewReader(archive), "db", filestore.ToolOptions{FS: disk})
}

// fill creates buckets with several segments, without records, and with only trimmed records. It
// returns their states.
func fill(t testing.TB, b *bucket) map[string]state {
	t.Helper()
	b.overwrite(30, 10, 100)
	create(t, b.backend, "a")
	log := create(t, b.backend, strings.Repeat("Long", 63))
	require.NoError(t, log.Append([]store.Record{{Revision: 9, Operation: store.Delete, Key: "k", Deadline: 7}}, []uint64{9}))
	log.Publish()
	return mustRead(t, "db", filestore.Options{FS: b.opts.FS, ReadOnly: true})
}

func TestBackupAndRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, filestore.Options{})
		want := fill(t, b)
		synctest.Wait()
		archive := backup(t, b.backend)
		require.Equal(t, archive, backup(t, b.backend), "the same state gives the same bytes")
		require.NoError(t, b.Close())
		fromClosed := backup(t, b.backend)
		require.NoError(t, b.backend.Close())
		readOnly := open(t, "db", filestore.Options{FS: b.opts.FS, ReadOnly: true})
		for _, archive := range [][]byte{archive, fromClosed, backup(t, readOnly)} {
			disk := crashfs.New()
			require.NoError(t, restore(t, disk, archive))
			require.Equal(t, want, mustRead(t, "db", filestore.Options{FS: disk}))
			b.opts.FS = disk
			b.open()
			b.overwrite(100, 10, 100) // the restored directory can be written to
			b.reopen()
			require.NoError(t, b.backend.Close())
			for revision := range b.want {
				delete(b.want, revision)
			}
			for _, rec := range want["b"].Records {
				b.want[rec.Revision] = rec
			}
		}
	})
}

// A backup has one state, although appends, compaction and deletions continue during it.
func TestBackupOfOneMoment(t *testing.T) {
	for _, closing := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			b := newBucket(t, filestore.Options{FS: disk})
			want := fill(t, b)
			synctest.Wait()
			before := segments(t, disk, "db")
			maps.DeleteFunc(before, func(_ string, size int64) bool { return size < 100 }) // prepared ones, without records
			changed := false
			var archive bytes.Buffer
			err := b.backend.Backup(t.Context(), writerFunc(func(p []byte) (int, error) {
				if changed {
					return archive.Write(p)
				}
				changed = true
				b.overwrite(200, 10, 100)
				create(t, b.backend, "new")
				require.NoError(t, b.backend.Configure("b", nil))
				require.NoError(t, b.backend.Delete("a"))
				synctest.Wait()
				now := segments(t, disk, "db")
				for file := range before {
					require.Contains(t, now, file)
				}
				if closing {
					require.NoError(t, b.backend.Close())
					b.open() // may create files with the same names
					b.overwrite(5, 10, 100)
				}
				return archive.Write(p)
			}))
			if closing {
				require.ErrorIs(t, err, store.ErrClosed)
			} else {
				require.NoError(t, err)
				copied := crashfs.New()
				require.NoError(t, restore(t, copied, archive.Bytes()))
				require.Equal(t, want, mustRead(t, "db", filestore.Options{FS: copied}))
				// Depending on the order of its steps, compaction can keep a segment for its tombstones.
				m := must(format.ParseManifest("manifest", must(disk.ReadFile("db/1-b/"+format.ManifestName))))
				for _, listed := range m.Segments {
					delete(before, filepath.Join("db", "1-b", format.SegmentName(listed.Number)))
				}
				maps.DeleteFunc(before, func(file string, _ int64) bool { return !strings.Contains(file, "1-b") })
				require.NotEmpty(t, before)
				for file := range before {
					require.NotContains(t, segments(t, disk, "db"), file, "it is not needed any more")
				}
			}
			b.reopen()
		})
	}
}

// Any error that ends a backup is returned. All files are closed, and the archive cannot be
// restored.
func TestBackupThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, filestore.Options{})
		fill(t, b)
		synctest.Wait()
		disk := b.opts.FS.(*crashfs.FS)
		open := disk.Unclosed()
		size := len(backup(t, b.backend))
		full := errors.New("full")
		for left := 0; left < size-3*512; left += 500 {
			var archive bytes.Buffer
			w := writerFunc(func(p []byte) (int, error) {
				if archive.Len()+len(p) > left {
					return 0, full
				}
				return archive.Write(p)
			})
			require.ErrorIs(t, b.backend.Backup(t.Context(), w), full)
			require.ErrorIs(t, restore(t, crashfs.New(), archive.Bytes()), store.ErrCorrupt)
			ctx, cancel := context.WithCancel(t.Context())
			done := 0
			require.ErrorIs(t, b.backend.Backup(ctx, writerFunc(func(p []byte) (int, error) {
				if done += len(p); done > left {
					cancel()
				}
				return len(p), nil
			})), context.Canceled)
		}
		// A writer with a buffer can take all bytes, and fail to pass them on.
		for failing := 1; ; failing++ {
			writes := 0
			err := b.backend.Backup(t.Context(), writerFunc(func(p []byte) (int, error) {
				if writes++; writes == failing {
					return len(p), full
				}
				return len(p), nil
			}))
			if writes < failing {
				break
			}
			require.ErrorIs(t, err, full, "write %d", failing)
		}
		require.Equal(t, open, disk.Unclosed())

		file, at := locate(t, disk, b.want[25].Value)
		flip(t, disk, file, at)
		require.ErrorIs(t, b.backend.Backup(t.Context(), io.Discard), store.ErrCorrupt, "a backup never has damaged data")
	})
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// A member is a file in an archive.
type member struct {
	tar.Header
	body string
}

func membersOf(t testing.TB, archive []byte) (members []member) {
	t.Helper()
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := r.Next()
		if err == io.EOF {
			return members
		}
		require.NoError(t, err)
		body, err := io.ReadAll(r)
		require.NoError(t, err)
		members = append(members, member{*h, string(body)})
	}
}

func archiveOf(t testing.TB, members ...member) []byte {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, m := range members {
		m.Size = int64(len(m.body))
		require.NoError(t, w.WriteHeader(&m.Header))
		_, err := io.WriteString(w, m.body)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return archive.Bytes()
}

// smallBackup returns a backup with a sealed segment and an active one, and its state.
func smallBackup(t testing.TB) ([]byte, map[string]state) {
	t.Helper()
	b := newBucket(t, filestore.Options{Sync: filestore.SyncNever()})
	b.compress(true)
	b.put(250)
	b.compress(false)
	b.put(250)
	return backup(t, b.backend), mustRead(t, "db", filestore.Options{FS: b.opts.FS, ReadOnly: true})
}

// Restore of an archive with a changed byte or a missing end returns an error and leaves an empty
// directory, unless the state is still the same.
func TestRestoreOfDamage(t *testing.T) {
	t.Parallel()
	bulky(t)
	archive, want := smallBackup(t)
	members := membersOf(t, archive)
	require.Len(t, members, 4)
	rejected := 0
	try := func(what string, damaged []byte) {
		disk := crashfs.New()
		err := restore(t, disk, damaged)
		if err == nil {
			require.Equal(t, want, mustRead(t, "db", filestore.Options{FS: disk}), what)
			return
		}
		rejected++
		require.True(t, errors.Is(err, store.ErrCorrupt) || errors.Is(err, store.ErrFormatVersion), "%s: %v", what, err)
		require.Empty(t, disk.Files(), what)
		require.Empty(t, disk.Unclosed(), what)
	}
	used := 0
	for _, m := range members {
		used += len(m.body)
	}
	for at := 0; at < len(archive); at += stride(3) {
		damaged := bytes.Clone(archive)
		damaged[at] ^= 1 << (at % 8)
		try(fmt.Sprint("flipped byte ", at), damaged)
	}
	require.Greater(t, rejected*stride(3), used)
	end := bytes.LastIndex(archive, []byte(members[3].body)) + len(members[3].body)
	rejected = 0
	for size := 0; size < end; size += 7 {
		try(fmt.Sprint("cut at byte ", size), archive[:size])
	}
	require.Equal(t, (end+6)/7, rejected)
}

// Restore accepts only archives of Backup, and writes only into the given directory.
func TestRestoreOfStrangeArchives(t *testing.T) {
	archive, _ := smallBackup(t)
	good := membersOf(t, archive)
	manifest, sealed, active, marker := good[0], good[1], good[2], good[3]
	with := func(m member, change func(m *member)) member {
		change(&m)
		return m
	}
	named := func(m member, name string) member { return with(m, func(m *member) { m.Name = name }) }
	typed := func(flag byte, target string) member {
		return with(manifest, func(m *member) { m.Typeflag, m.Linkname, m.body = flag, target, "" })
	}
	says := func(old, new string) member {
		require.Contains(t, manifest.body, old)
		return with(manifest, func(m *member) { m.body = string(sealManifest(strings.Replace(m.body, old, new, 1))) })
	}
	for what, members := range map[string][]member{
		"nothing":             {},
		"no marker":           {manifest, sealed, active},
		"no segment":          {manifest, active, marker},
		"another order":       {manifest, active, sealed, marker},
		"too much":            {manifest, sealed, active, marker, named(marker, "more")},
		"a bucket twice":      {manifest, sealed, active, named(manifest, "2-b/MANIFEST"), sealed, active, marker},
		"another directory":   {named(manifest, "1-c/MANIFEST"), sealed, active, marker},
		"a parent":            {named(manifest, "../1-b/MANIFEST"), sealed, active, marker},
		"a parent's segment":  {manifest, named(sealed, "1-b/../../00000001.seg"), active, marker},
		"an absolute path":    {manifest, sealed, active, named(marker, "/REVKV")},
		"a path as a bucket":  {with(says(`"bucket":"b"`, `"bucket":"/../../b"`), func(m *member) { m.Name = "1-/../../b/MANIFEST" }), marker},
		"a symbolic link":     {typed(tar.TypeSymlink, "/etc/passwd"), marker},
		"a hard link":         {typed(tar.TypeLink, "../x"), marker},
		"a device":            {typed(tar.TypeChar, ""), marker},
		"segments of another": {says(`"bucket":"b"`, `"bucket":"B"`), sealed, active, marker},
		"a wrong size":        {says(`"size":`, `"size":1`), sealed, active, marker},
		"a negative index":    {says(`"index":`, `"index":-`), sealed, active, marker},
		"a large marker":      {manifest, sealed, active, with(marker, func(m *member) { m.body = strings.Repeat("x", 1<<16) })},
		"a large manifest":    {with(manifest, func(m *member) { m.body = strings.Repeat("x", 17<<20) }), marker},
		"a torn tail":         {manifest, sealed, with(active, func(m *member) { m.body += "more" }), marker},
	} {
		t.Run(what, func(t *testing.T) {
			disk := crashfs.New()
			disk.Before(func(c crashfs.Call) {
				inside := c.Name == "db" || strings.HasPrefix(filepath.ToSlash(c.Name), "db/")
				require.True(t, inside || !c.Kind.Changes() || c.Kind == crashfs.SyncDir, c)
			})
			require.ErrorIs(t, restore(t, disk, archiveOf(t, members...)), store.ErrCorrupt)
			require.Empty(t, disk.Files())
		})
	}
}

// Restore rejects a backup with a configuration that Open would reject.
func TestRestoreChecksConfigurations(t *testing.T) {
	archive, _ := smallBackup(t)
	wrong := errors.New("wrong")
	disk := crashfs.New()
	err := filestore.Restore(t.Context(), bytes.NewReader(archive), "db", filestore.ToolOptions{FS: disk, CheckConfig: func(bucket string, config []byte) error {
		require.Equal(t, "config of "+bucket, string(config))
		return wrong
	}})
	require.ErrorIs(t, err, wrong)
	require.ErrorIs(t, err, store.ErrCorrupt)
	require.Empty(t, disk.Files())
}

// The directory is locked while Restore waits for input. Another process cannot open it, and loses
// nothing when Restore fails.
func TestRestoreLocks(t *testing.T) {
	archive, want := smallBackup(t)
	for _, fails := range []bool{true, false} {
		disk := crashfs.New()
		reads, in := 0, bytes.NewReader(archive)
		err := filestore.Restore(t.Context(), readerFunc(func(p []byte) (int, error) {
			if reads++; reads < 6 {
				_, err := filestore.Open("db", filestore.Options{FS: disk})
				require.True(t, errors.Is(err, store.ErrLocked) || errors.Is(err, store.ErrNoDatabase), "%v", err)
				require.Error(t, restore(t, disk, archive))
			} else if fails {
				return 0, fs.ErrClosed
			}
			return in.Read(p)
		}), "db", filestore.ToolOptions{FS: disk})
		if fails {
			require.ErrorIs(t, err, fs.ErrClosed)
			require.Empty(t, disk.Files())
			continue
		}
		require.NoError(t, err)
		require.Equal(t, want, mustRead(t, "db", filestore.Options{FS: disk}))
		require.ErrorIs(t, restore(t, disk, archive), fs.ErrExist)
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// A backup may begin while a closed log is opened again. The race detector checks this test.
func TestBackupDuringReopen(t *testing.T) {
	const rounds = 50
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk})
	require.NoError(t, b.Close())
	disk.Before(func(crashfs.Call) { runtime.Gosched() }) // the goroutines take turns
	var backups sync.WaitGroup
	defer backups.Wait()
	backups.Go(func() {
		for range rounds {
			assert.NoError(t, b.backend.Backup(t.Context(), io.Discard))
		}
	})
	for range rounds {
		log, err := b.backend.Open("b")
		require.NoError(t, err)
		require.NoError(t, log.Close())
	}
}
