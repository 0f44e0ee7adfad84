//go:build unix

package filestore_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

func init() {
	processes["no stderr"] = withoutStderr
	processes["short files"] = withShortFiles
	processes["no descriptors"] = func(dir string) error { return withoutDescriptors(dir, unsynced{}) }
	processes["no descriptors, idle"] = func(dir string) error { return withoutDescriptors(dir, idle{}) }
}

// runProcess requires that a child process succeeds.
func runProcess(t *testing.T, name string) {
	t.Helper()
	out, err := process(name, t.TempDir()).Output()
	require.NoError(t, err, "%s", out)
}

// TestClosedStandardError opens a directory in a process that has closed standard error. Output of
// the runtime must not end up in a file of the store.
func TestClosedStandardError(t *testing.T) { runProcess(t, "no stderr") }

func withoutStderr(dir string) error {
	if err := errors.Join(syscall.Close(0), syscall.Close(2)); err != nil {
		return err
	}
	backend, err := filestore.Open(dir, filestore.Options{SegmentSize: filestore.MinSegmentSize})
	if err != nil {
		return err
	}
	log, err := backend.Create("b", nil)
	if err != nil {
		return err
	}
	for revision := uint64(1); revision <= 50; revision++ {
		err = errors.Join(err, log.Append([]store.Record{{Revision: revision, Operation: store.Put, Key: "k", Value: make([]byte, 300)}}, nil))
		for _, fd := range []int{0, 2} {
			var info syscall.Stat_t
			if syscall.Fstat(fd, &info) == nil && info.Mode&syscall.S_IFMT == syscall.S_IFREG {
				err = errors.Join(err, fmt.Errorf("descriptor %d is that of a file", fd))
			}
		}
	}
	return errors.Join(err, backend.Close())
}

// Segments are small enough for "ulimit -f".
func TestLimitedFileSize(t *testing.T) { runProcess(t, "short files") }

func withShortFiles(dir string) error {
	limit := syscall.Rlimit{Cur: 100_000, Max: 100_000}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit); err != nil {
		return err
	}
	backend, err := filestore.Open(dir, filestore.Options{FS: unsynced{}})
	if err != nil {
		return err
	}
	log, err := backend.Create("b", nil)
	for revision := uint64(1); revision <= 500 && err == nil; revision++ {
		err = log.Append([]store.Record{{Revision: revision, Operation: store.Put, Key: "k", Value: make([]byte, 1000)}}, nil)
	}
	return errors.Join(err, backend.Close())
}

// TestNoDescriptors checks that appends, configuration and compaction continue after a process has
// run out of file descriptors.
func TestNoDescriptors(t *testing.T) { runProcess(t, "no descriptors") }

// The bucket also accepts writes again if it had no descriptor when they ran out.
func TestNoDescriptorsForIdleBucket(t *testing.T) {
	t.Parallel()
	bulky(t)
	needsMapping(t)
	runProcess(t, "no descriptors, idle")
}

// An idle file system parks its files after each call.
type idle struct{ vfs.OS }

type idleFile struct{ mappedParker }

type mappedParker interface {
	vfs.Mapper
	vfs.Parker
}

func (f idleFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.mappedParker.WriteAt(p, off)
	return n, errors.Join(err, f.Park())
}

func (f idleFile) Sync() error { return errors.Join(f.mappedParker.Sync(), f.Park()) }

func (fsys idle) Create(name string) (vfs.File, error) {
	f, err := fsys.OS.Create(name)
	if err != nil {
		return nil, err
	}
	return idleFile{f.(mappedParker)}, nil
}

func withoutDescriptors(dir string, fsys vfs.FS) error {
	var limit syscall.Rlimit
	backend, err := filestore.Open(dir, filestore.Options{FS: fsys, SegmentSize: filestore.MinSegmentSize})
	if err == nil {
		err = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	}
	if err != nil {
		return err
	}
	created, err := backend.Create("b", nil)
	if err != nil {
		return err
	}
	b := &bucket{ValueReader: created.(store.ValueReader), want: map[uint64]store.Record{}}
	overwrite := func() (failed error) {
		for range testsize.Pick(100, 500) {
			if err := b.try([]store.Record{b.record(100)}, b.newest-20); errors.Is(err, store.ErrFailed) {
				return err
			} else if err != nil {
				failed = nil
			}
		}
		return failed
	}
	if err := overwrite(); err != nil {
		return err
	}
	none := limit
	none.Cur = 3
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &none); err != nil {
		return err
	}
	if err := overwrite(); err != nil {
		return err
	}
	if err := backend.Configure("b", []byte("new")); !errors.Is(err, syscall.EMFILE) {
		return fmt.Errorf("expected no descriptors: %w", err)
	}
	if _, err := backend.Create("c", nil); !errors.Is(err, syscall.EMFILE) {
		return fmt.Errorf("expected no descriptors: %w", err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	_, err = backend.Create("c", nil)
	return errors.Join(err, backend.Configure("b", []byte("new")), overwrite(), backend.Close())
}

// Idle buckets need no descriptors, and active ones need few.
func TestFewDescriptors(t *testing.T) {
	bulky(t)
	needsMapping(t)
	dir := t.TempDir()
	backend := open(t, dir, filestore.Options{FS: unsynced{}, SegmentSize: filestore.MinSegmentSize})
	const buckets = 50
	for i := range buckets {
		b := &bucket{TB: t, ValueReader: create(t, backend, fmt.Sprint(i)), want: map[uint64]store.Record{}}
		b.overwrite(100, 100, 100)
	}
	require.LessOrEqual(t, descriptors(t, dir), 1+3*buckets, "at most the active segment, the next one and one for compaction")
	require.NoError(t, backend.Close())
	require.Zero(t, descriptors(t, dir))
	backend = open(t, dir, filestore.Options{FS: unsynced{}})
	for i := range buckets {
		_, err := backend.Open(fmt.Sprint(i))
		require.NoError(t, err)
	}
	require.Equal(t, 2, descriptors(t, dir), "the lock and the progress")
	require.NoError(t, backend.Close())
}

// A named pipe instead of a file is an error. Opening it would block.
func TestPipes(t *testing.T) {
	for _, name := range []string{"REVKV", "1-b/MANIFEST", "1-b/00000001.seg"} {
		t.Run(name, func(t *testing.T) {
			b := newBucket(t, filestore.Options{FS: unsynced{}})
			b.put(10)
			require.NoError(t, b.backend.Close())
			name := filepath.Join(b.dir, name)
			require.NoError(t, os.Remove(name))
			require.NoError(t, syscall.Mkfifo(name, 0o600))
			for _, readOnly := range []bool{false, true} {
				_, err := filestore.Open(b.dir, filestore.Options{ReadOnly: readOnly})
				require.ErrorContains(t, err, "not a regular file")
			}
			_, err := filestore.Verify(t.Context(), b.dir, filestore.ToolOptions{})
			require.ErrorContains(t, err, "not a regular file")
			_, err = filestore.Repair(t.Context(), b.dir, b.dir+"2", filestore.ToolOptions{})
			require.ErrorContains(t, err, "not a regular file")
		})
	}
}

// A file of 1 TiB is rejected without reading it into memory.
func TestHugeFiles(t *testing.T) {
	for _, name := range []string{"REVKV", "1-b/MANIFEST", "1-b/00000001.seg"} {
		t.Run(name, func(t *testing.T) {
			b := newBucket(t, filestore.Options{FS: unsynced{}})
			b.put(10)
			require.NoError(t, b.backend.Close())
			require.NoError(t, os.Truncate(filepath.Join(b.dir, name), 1<<40))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := filestore.Open(b.dir, filestore.Options{})
			runtime.ReadMemStats(&after)
			require.ErrorIs(t, err, store.ErrCorrupt)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(32<<20))
		})
	}
}

// Only the owner can access the files.
func TestPermissions(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	b.overwrite(100, 10, 100)
	require.NoError(t, filestore.Restore(t.Context(), strings.NewReader(string(backup(t, b.backend))), filepath.Join(b.dir, "9-copy"), filestore.ToolOptions{}))
	require.NoError(t, b.backend.Close())
	require.NoError(t, filepath.WalkDir(b.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		want := fs.FileMode(0o600)
		if d.IsDir() {
			want = fs.ModeDir | 0o700
		}
		require.Equal(t, want, info.Mode(), path)
		return err
	}))
}
