package filestore_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// files returns the contents of all files in a directory. Links are not followed.
func files(t testing.TB, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			all[path] = "no file"
			return err
		}
		data, err := os.ReadFile(path)
		all[path] = string(data)
		return err
	}))
	return all
}

// write writes a file and its directories.
func write(t testing.TB, name, text string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o700))
	require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
}

// bulky skips a test that writes much, except in full runs. Short runs have the race detector, which
// makes such a test slow and learns nothing from it.
func bulky(t *testing.T) {
	t.Helper()
	testsize.SkipUnlessFull(t)
	testsize.SkipIfShort(t, "it writes much")
}

// needsMapping skips a test where files are not mapped, and each segment has a descriptor.
func needsMapping(t *testing.T) {
	if runtime.GOOS != "linux" || strconv.IntSize < 64 {
		t.Skip("files are not mapped here")
	}
}

// resolved returns a path as errors and reports name it. On macOS, TMPDIR is behind a link.
func resolved(t testing.TB, path string) string {
	t.Helper()
	path, err := vfs.OS{}.Resolve(path)
	require.NoError(t, err)
	return path
}

// link creates a symbolic link, or skips the test.
func link(t testing.TB, target, name string) {
	t.Helper()
	if err := os.Symlink(target, name); err != nil {
		t.Skip("no symbolic links here: ", err)
	}
	if info, err := os.Lstat(name); err != nil || info.Mode()&fs.ModeSymlink == 0 {
		t.Skip("symbolic links are files here, or missing, as under Wine")
	}
}

// Open resolves a relative path once. Later the program can change its working directory.
func TestChangedDirectory(t *testing.T) {
	here, there := t.TempDir(), t.TempDir()
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	require.NoError(t, b.backend.Close())
	t.Chdir(here)
	b.dir = "data"
	b.backend = open(t, b.dir, b.opts)
	b.ValueReader = create(t, b.backend, "b")
	b.overwrite(10, 5, 500)

	t.Chdir(there)
	other := open(t, "data", b.opts)
	require.NoError(t, create(t, other, "b").Append([]store.Record{{Revision: 1, Operation: store.Put, Key: "k"}}, nil))
	require.NoError(t, other.Close())
	before := files(t, there)
	b.overwrite(100, 5, 500)
	require.NoError(t, b.backend.Configure("b", nil))
	require.NoError(t, b.backend.Close())
	require.Equal(t, before, files(t, there))
	b.dir = filepath.Join(here, "data")
	b.open()
}

// The parent of a symbolic link is the parent of its target, as for the operating system.
func TestPathThroughLink(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows removes a name and .. from a path before it looks at links")
	}
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "releases", "1"), 0o700))
	t.Chdir(dir)
	link(t, filepath.Join("releases", "1"), "current")
	path := "current/../data"
	require.NoError(t, open(t, path, filestore.Options{}).Close(), "created")
	backend := open(t, path, filestore.Options{})
	create(t, backend, "b")
	require.NoError(t, backend.Close())
	require.FileExists(t, filepath.Join(dir, "releases", "data", "1-b", "MANIFEST"))
	require.NoDirExists(t, filepath.Join(dir, "data"))
	backend = open(t, path, filestore.Options{})
	archive := backup(t, backend)
	require.NoError(t, backend.Close())
	require.NoError(t, filestore.Restore(t.Context(), bytes.NewReader(archive), "current/../copy", filestore.ToolOptions{}))
	require.DirExists(t, filepath.Join(dir, "releases", "copy"))
}

// A backend that is not closed keeps its lock during background work.
func TestForgottenBackend(t *testing.T) {
	testsize.SkipUnlessFull(t)
	dir := t.TempDir()
	gate := gatedFS{compacting: make(chan struct{}, 1000), pass: make(chan struct{})}
	func() { // drops the backend without closing it
		b := &bucket{TB: t, want: map[uint64]store.Record{}}
		b.ValueReader = create(t, open(t, dir, filestore.Options{FS: gate, Sync: filestore.SyncNever(), SegmentSize: 1 << 20}), "b")
		b.overwrite(200, 10, 1000) // seals one segment
	}()
	<-gate.compacting
	for range 3 {
		collectGarbage()
		_, err := filestore.Open(dir, filestore.Options{})
		require.ErrorIs(t, err, store.ErrLocked)
	}
	close(gate.pass)
	for {
		collectGarbage()
		if backend, err := filestore.Open(dir, filestore.Options{}); err == nil {
			require.NoError(t, backend.Close())
			return
		}
		time.Sleep(10 * time.Millisecond) // finalizers do not run in a bubble
	}
}

// collectGarbage returns when finalizers have run.
func collectGarbage() {
	done := make(chan struct{})
	runtime.SetFinalizer(new([16]byte), func(*[16]byte) { close(done) })
	runtime.GC()
	<-done
}

// A gatedFS blocks reads of segments, and so compaction.
type gatedFS struct {
	unsynced
	compacting, pass chan struct{}
}

type gatedFile struct {
	vfs.File
	gate gatedFS
}

func (g gatedFS) Create(name string) (vfs.File, error) {
	f, err := g.unsynced.Create(name)
	return gatedFile{f, g}, err
}

func (f gatedFile) ReadAt(p []byte, off int64) (int, error) {
	f.gate.compacting <- struct{}{}
	<-f.gate.pass
	return f.File.ReadAt(p, off)
}

// Removing the marker of an open directory does not admit a second writer.
func TestRemovedMarker(t *testing.T) {
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	marker := filepath.Join(b.dir, format.MarkerName)
	b.put(10)
	require.NoError(t, os.Remove(marker))
	_, err := filestore.Open(b.dir, b.opts)
	require.ErrorIs(t, err, store.ErrNoDatabase)
	require.ErrorContains(t, err, "repair copies them")
	b.overwrite(100, 10, 100)
	require.NoError(t, b.backend.Close())
	report, err := filestore.Repair(t.Context(), b.dir, b.dir+"2", filestore.ToolOptions{})
	require.NoError(t, err)
	require.ErrorIs(t, report.Err(), store.ErrNoDatabase)
	b.dir += "2"
	b.open()

	// the directory looks empty without buckets, and another process initializes it
	require.NoError(t, b.backend.Delete("b"))
	require.NoError(t, b.Close())
	require.NoError(t, os.Remove(filepath.Join(b.dir, format.MarkerName)))
	_, err = b.backend.Create("b", nil)
	require.ErrorIs(t, err, fs.ErrNotExist)
	write(t, filepath.Join(b.dir, format.MarkerName), string(format.Marker(1)))
	_, err = b.backend.Create("b", nil)
	require.ErrorIs(t, err, store.ErrLocked)
}

// Nothing is written or removed through a symbolic link.
func TestLinks(t *testing.T) {
	documents := t.TempDir()
	write(t, filepath.Join(documents, "notes"), "mine")
	write(t, filepath.Join(documents, "00000001.seg"), "mine")
	write(t, filepath.Join(documents, "DELETED"), "mine")
	before := files(t, documents)
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	b.overwrite(50, 5, 500)
	archive := backup(t, b.backend)
	require.NoError(t, b.backend.Close())
	for name, target := range map[string]string{
		"9-x":               "",
		"10-y":              "notes",
		"1-b/MANIFEST.tmp":  "notes",
		"1-b/00000999.seg":  "notes",
		"1-b/00000998.seg":  "",
		"1-b/99999999999":   "notes",
		"REVKV.lock":        "notes",
		"1-b/00000997.seg":  "nowhere",
		"1-b/MANIFEST.lock": "notes",
	} {
		link(t, filepath.Join(documents, target), filepath.Join(b.dir, name))
	}
	b.open()
	b.overwrite(50, 5, 500)
	b.reopen()
	require.NoError(t, b.backend.Delete("b"))
	require.NoError(t, b.backend.Close())
	require.Equal(t, before, files(t, documents))

	// the marker itself is a link
	dir := t.TempDir()
	link(t, filepath.Join(documents, "notes"), filepath.Join(dir, format.MarkerName))
	_, err := filestore.Open(dir, b.opts)
	require.ErrorContains(t, err, "not a regular file")
	require.Error(t, filestore.Restore(t.Context(), bytes.NewReader(archive), dir, filestore.ToolOptions{}))
	_, err = filestore.Repair(t.Context(), b.dir, dir, filestore.ToolOptions{})
	require.Error(t, err)
	require.Equal(t, before, files(t, documents))
}

// Files that no manifest lists do not matter, whatever their names are. Files of other programs
// stay.
func TestStrayFiles(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk})
	b.overwrite(20, 10, 100)
	require.NoError(t, b.backend.Close())
	foreign := []string{"db/2026-notes.txt", "db/2-photos/cat.jpg", "db/9223372036854775807-x/y", "db/1-b/notes", "db/notes"}
	ours := []string{"db/1-b/18446744073709551615.seg", "db/1-b/00000099.seg", "db/1-b/MANIFEST.tmp"}
	for _, name := range append(foreign, ours...) {
		_ = disk.MakeDir(filepath.Dir(name))
		require.NoError(t, disk.WriteFile(name, nil))
	}
	b.open()
	b.overwrite(100, 10, 100)
	create(t, b.backend, "c")
	b.opts.FS = disk.Everything() // as after a crash
	b.open()
	require.Len(t, mustBuckets(t, b.backend), 2)
	checkTools(t, disk.Everything())
	for _, name := range foreign {
		_, err := disk.ReadFile(name)
		require.NoError(t, err)
	}
	for _, name := range ours {
		_, err := disk.ReadFile(name)
		require.ErrorIs(t, err, fs.ErrNotExist)
	}
}

func mustBuckets(t testing.TB, backend *filestore.Backend) []store.Bucket {
	t.Helper()
	buckets, err := backend.Buckets()
	require.NoError(t, err)
	return buckets
}

// A revision that leaves no room for later ones is damage for both Open and Verify, even with valid
// checksums.
func TestRevisionsOutOfRange(t *testing.T) {
	const tooLarge = 1<<63 - 1
	manifest := &format.Manifest{Bucket: "b", Segments: []format.Segment{{Number: 1, Salt: 7}}}
	header := (&format.Header{Number: 1, Salt: 7, Bucket: "b"}).Encode()
	var frame format.FrameWriter
	frame.Reset()
	frame.Record(&store.Record{Revision: tooLarge, Operation: store.Put, Key: "k"})
	segment := append(bytes.Clone(header), frame.Finish(7, int64(len(header)), 0)...)
	segment = append(segment, frame.Finish(7, int64(len(segment)), 0)...) // so that it is not a torn tail
	for name, file := range map[string]string{"MANIFEST": "newest", "00000001.seg": "record"} {
		t.Run(file, func(t *testing.T) {
			disk := crashfs.New()
			require.NoError(t, open(t, "db", filestore.Options{FS: disk}).Close())
			require.NoError(t, disk.MakeDir("db/1-b"))
			text, err := manifest.Encode()
			require.NoError(t, err)
			if name == "MANIFEST" {
				text = sealManifest(strings.Replace(string(text), `"newest":0`, `"newest":9223372036854775807`, 1))
			}
			require.NoError(t, disk.WriteFile("db/1-b/MANIFEST", text))
			require.NoError(t, disk.WriteFile("db/1-b/00000001.seg", segment))
			_, err = filestore.Open("db", filestore.Options{FS: disk})
			require.ErrorIs(t, err, store.ErrCorrupt)
			require.ErrorContains(t, err, name)
			report, err := filestore.Verify(t.Context(), "db", filestore.ToolOptions{FS: disk})
			require.NoError(t, err)
			require.ErrorContains(t, report.Err(), name)
		})
	}
}

// sealManifest returns a manifest with a valid checksum.
func sealManifest(text string) []byte {
	_, body, _ := strings.Cut(text, "\n")
	return fmt.Appendf(nil, "revkv 1 %08x\n%s", crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli)), body)
}

// Open initializes an empty directory, even with files that systems and tools add everywhere. It
// rejects a directory with other files and changes nothing. The error does not say damage.
func TestOtherDirectories(t *testing.T) {
	archive := backup(t, newBucket(t, filestore.Options{}).backend)
	for name, empty := range map[string]bool{
		"lost+found/": true, ".gitkeep": true, ".DS_Store": true, "notes": false, "yarn.lock": false, "1-b/notes": false,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700))
			if !strings.HasSuffix(name, "/") {
				write(t, filepath.Join(dir, name), "text")
			}
			before := files(t, dir)
			restored := t.TempDir()
			require.NoError(t, os.CopyFS(restored, os.DirFS(dir)))
			err := filestore.Restore(t.Context(), bytes.NewReader(archive), restored, filestore.ToolOptions{})
			if empty {
				require.NoError(t, open(t, dir, filestore.Options{}).Close())
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, fs.ErrExist)
			for _, readOnly := range []bool{false, true} {
				_, err := filestore.Open(dir, filestore.Options{ReadOnly: readOnly})
				require.ErrorIs(t, err, store.ErrNoDatabase)
				require.NotErrorIs(t, err, store.ErrCorrupt)
			}
			_, err = filestore.Verify(t.Context(), dir, filestore.ToolOptions{})
			require.ErrorIs(t, err, store.ErrNoDatabase)
			_, err = filestore.Repair(t.Context(), dir, t.TempDir(), filestore.ToolOptions{})
			require.ErrorIs(t, err, store.ErrNoDatabase)
			require.Equal(t, before, files(t, dir))
		})
	}
}

// While others open and close a directory in turn, nobody gives up.
func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := filestore.Options{FS: crashfs.New(), LockTimeout: 3 * time.Second}
		require.NoError(t, open(t, "db", opts).Close())
		const programs = 20
		done := make(chan error, programs)
		for range programs {
			go func() {
				b, err := filestore.Open("db", opts)
				if err == nil {
					time.Sleep(time.Second)
					err = b.Close()
				}
				done <- err
			}()
		}
		for range programs {
			require.NoError(t, <-done)
		}
	})
}

// Open waits for a locked directory up to LockTimeout.
func TestLockTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, filestore.Options{})
		waiting := b.opts
		waiting.LockTimeout = 5 * time.Second
		start := time.Now()
		_, err := filestore.Open("db", waiting)
		require.ErrorIs(t, err, store.ErrLocked)
		require.Equal(t, waiting.LockTimeout, time.Since(start))
		time.AfterFunc(3*time.Second, func() { _ = b.backend.Close() })
		require.NoError(t, open(t, "db", waiting).Close())
		require.Less(t, time.Since(start), 9*time.Second)
	})
}

// People and tools add files to a directory of buckets, and copies of buckets.
func TestForeignFiles(t *testing.T) {
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	b.overwrite(10, 5, 500)
	require.NoError(t, b.backend.Close())
	bucket := filepath.Join(b.dir, "1-b")
	for _, name := range []string{"1-b.bak", "1-b (copy)", "1-b~"} {
		require.NoError(t, os.CopyFS(filepath.Join(b.dir, name), os.DirFS(bucket)))
	}
	for _, name := range []string{"Thumbs.db", "2-file", "2025-notes/text", "1-b/.DS_Store", "1-b/00000001.seg~", "1-b/MANIFEST (copy)"} {
		write(t, filepath.Join(b.dir, name), "x")
	}
	before := files(t, b.dir)
	b.open()
	require.NoError(t, b.backend.Close())
	for name := range before {
		if strings.Contains(name, "1-b"+string(filepath.Separator)) && format.IsSegment(filepath.Base(name)) {
			continue // compacted
		}
		require.Contains(t, files(t, b.dir), name)
	}
	require.NoError(t, os.CopyFS(filepath.Join(b.dir, "3-b"), os.DirFS(bucket)))
	_, err := filestore.Open(b.dir, b.opts)
	require.ErrorIs(t, err, store.ErrCorrupt)
	require.ErrorContains(t, err, "if one is a copy, move it away")
}

// Systems add files to the top of a disk. It can be a directory of buckets.
func TestTopOfDisk(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"lost+found/x", "System Volume Information/x", "$RECYCLE.BIN/x", "aquota.user", "desktop.ini"} {
		write(t, filepath.Join(dir, name), "x")
	}
	require.NoError(t, open(t, dir, filestore.Options{}).Close())

	dir = t.TempDir()
	write(t, filepath.Join(dir, "letter.txt"), "x")
	_, err := filestore.Open(dir, filestore.Options{})
	require.ErrorIs(t, err, store.ErrNoDatabase)
	require.ErrorContains(t, err, `letter.txt`)
}

// An open directory moves, and gets a link in its place. Everything continues. Without the link the errors
// name the cause, and nothing is lost when the directory is back.
func TestMovedDirectory(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not rename a directory with open files")
	}
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	b.overwrite(10, 5, 500)
	moved := b.dir + "-moved"
	require.NoError(t, os.Rename(b.dir, moved))
	link(t, moved, b.dir)
	b.overwrite(10, 5, 500)
	create(t, b.backend, "c")
	require.NoError(t, b.backend.Configure("b", []byte("new")))

	require.NoError(t, os.Remove(b.dir))
	_, err := b.backend.Create("d", nil)
	require.ErrorIs(t, err, store.ErrDirectoryLost)
	require.NotErrorIs(t, err, store.ErrFailed)
	require.NoError(t, os.Rename(moved, b.dir))
	create(t, b.backend, "d")
	b.check()
	b.reopen()
}

// A disk that cannot be written can be read, and the error of Open says so.
func TestReadOnlyDisk(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk})
	b.put(10)
	require.NoError(t, b.backend.Close())
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Lock || c.Kind.Changes() {
			disk.Fail(c.N, syscall.EROFS)
		}
	})
	_, err := filestore.Open("db", b.opts)
	require.ErrorIs(t, err, syscall.EROFS)
	require.ErrorContains(t, err, "it can only be opened for reading")
	require.Len(t, mustRead(t, "db", filestore.Options{FS: disk, ReadOnly: true})["b"].Records, 1)
}
