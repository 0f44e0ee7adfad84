package filestore_test

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The tests in this file check that a failed probe, stat or read never passes for "absent" or for
// the end of the data.

// flakyFS is the view of one process on a file system. It calls fault before each call that reads
// or locks, and returns its error.
type flakyFS struct {
	vfs.FS
	fault func(call, name string) error
}

func (f *flakyFS) inject(call, name string) error {
	if f.fault == nil {
		return nil
	}
	return f.fault(call, name)
}

// failCalls makes count calls fail, from the nth one on. failed reports whether any has.
func (f *flakyFS) failCalls(n, count int) (failed *bool) {
	failed = new(bool)
	calls := 0
	f.fault = func(string, string) error {
		calls++
		if calls < n || calls >= n+count {
			return nil
		}
		*failed = true
		return syscall.EMFILE
	}
	return failed
}

func (f *flakyFS) List(dir string) ([]string, error) {
	if err := f.inject("List", dir); err != nil {
		return nil, err
	}
	return f.FS.List(dir)
}

func (f *flakyFS) Lock(name string) (io.Closer, error) {
	if err := f.inject("Lock", name); err != nil {
		return nil, err
	}
	return f.FS.Lock(name)
}

func (f *flakyFS) Open(name string) (vfs.File, error) {
	if err := f.inject("Open", name); err != nil {
		return nil, err
	}
	file, err := f.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return flakyFile{file, f, name}, nil
}

type flakyFile struct {
	vfs.File
	fsys *flakyFS
	name string
}

func (f flakyFile) Size() (int64, error) {
	if err := f.fsys.inject("Size", f.name); err != nil {
		return 0, err
	}
	return f.File.Size()
}

func (f flakyFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fsys.inject("ReadAt", f.name); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

// A tailReader reads bucket "b" through a Tail, as package kv does.
type tailReader struct {
	*filestore.Tail
	fsys   *flakyFS
	newest uint64
}

func openTailReader(t *testing.T, fsys vfs.FS, dir string) *tailReader {
	t.Helper()
	f := &tailReader{fsys: &flakyFS{FS: fsys}}
	live, err := filestore.OpenLive(dir, filestore.Options{FS: f.fsys})
	require.NoError(t, err)
	f.Tail, err = live.Open("b")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(f.Close(), live.Close())) })
	for rec, err := range f.Records() {
		require.NoError(t, err)
		f.newest = rec.Revision
	}
	return f
}

func (f *tailReader) update() error {
	if !f.Changed() {
		return nil
	}
	defer f.Pin()()
	changes, err := f.Next()
	for _, rec := range changes.Records {
		f.newest = rec.Revision
	}
	return err
}

// checkEachFailure makes each call of an update fail, alone and with all later ones. The update must
// return that error or end at revision want, and the next update must end there. setUp returns a
// reader that lags.
func checkEachFailure(t *testing.T, setUp func(t *testing.T) (f *tailReader, want uint64)) {
	for _, count := range []int{1, 1000} {
		for n := 1; ; n++ {
			f, want := setUp(t)
			failed := f.fsys.failCalls(n, count)
			err := f.update()
			f.fsys.fault = nil
			require.LessOrEqual(t, f.newest, want, "call %d: the write is not committed", n)
			if err != nil {
				require.ErrorIs(t, err, syscall.EMFILE, "call %d", n)
				require.NoError(t, f.update(), "call %d", n)
			}
			require.Equal(t, want, f.newest, "call %d", n)
			if !*failed {
				require.Greater(t, n, 1)
				break
			}
		}
	}
}

// stallAppend starts an append whose sync blocks until the end of the test, and then fails.
func stallAppend(t *testing.T, b *bucket, disk *crashfs.FS) {
	syncing, proceed, done := make(chan struct{}), make(chan struct{}), make(chan error)
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Sync {
			disk.Before(nil)
			close(syncing)
			<-proceed
			disk.Fail(c.N, syscall.EIO)
		}
	})
	go func() { done <- b.Append([]store.Record{b.record(10)}, nil) }()
	<-syncing
	t.Cleanup(func() {
		close(proceed)
		require.ErrorIs(t, <-done, syscall.EIO)
	})
}

func TestTailHidesUncommittedAppend(t *testing.T) {
	t.Parallel()
	for name, warm := range map[string]bool{"first update": false, "later update": true} {
		t.Run(name, func(t *testing.T) {
			checkEachFailure(t, func(t *testing.T) (*tailReader, uint64) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
				b.put(10)
				f := openTailReader(t, disk, b.dir)
				if warm {
					require.NoError(t, f.update())
				}
				b.put(10)
				stallAppend(t, b, disk)
				return f, 2
			})
		})
	}
}

// After a power cut the progress file is older than the acknowledged appends.
func TestTailFindsAppendsAfterStalePosition(t *testing.T) {
	t.Parallel()
	checkEachFailure(t, func(t *testing.T) (*tailReader, uint64) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
		b.put(10)
		name := filepath.Join(b.dir, ".progress")
		stale, err := disk.ReadFile(name)
		require.NoError(t, err)
		b.put(10)
		image := disk.Everything()
		image.WriteFile(name, stale)
		return openTailReader(t, image, b.dir), 2
	})
}

func TestTailFindsUnsyncedAppend(t *testing.T) {
	t.Parallel()
	checkEachFailure(t, func(t *testing.T) (*tailReader, uint64) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncNever(), SegmentSize: 1 << 20})
		b.put(10)
		f := openTailReader(t, disk, b.dir)
		require.NoError(t, f.update())
		b.put(10)
		return f, 2
	})
}

// A new writer has replaced the segment, so the Tail compares the records.
func TestTailSurvivesFailedComparison(t *testing.T) {
	t.Parallel()
	checkEachFailure(t, func(t *testing.T) (*tailReader, uint64) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
		b.put(10)
		b.opts.FS = disk.Everything()
		f := openTailReader(t, b.opts.FS, b.dir)
		require.NoError(t, f.update())
		require.NoError(t, b.backend.Close())
		b.open()
		b.put(10)
		t.Cleanup(func() { _ = b.backend.Close() })
		return f, 2
	})
}

func TestWriterRetriesProgressFile(t *testing.T) {
	t.Parallel()
	disk := crashfs.New()
	disk.Before(func(c crashfs.Call) {
		if filepath.Base(c.Name) == ".progress" {
			disk.Before(nil)
			disk.Fail(c.N, syscall.EMFILE)
		}
	})
	b := newBucket(t, filestore.Options{FS: disk, SegmentSize: 1 << 20})
	b.put(10)
	stallAppend(t, b, disk)
	f := openTailReader(t, disk, b.dir)
	require.NoError(t, f.update())
	require.EqualValues(t, 1, f.newest)
}

// A segment seems to be missing, and the manifest that would explain it cannot be read.
func TestFailedRereadIsNoCorruption(t *testing.T) {
	t.Parallel()
	b := newBucket(t, filestore.Options{})
	b.put(10)
	missed := false
	fsys := &flakyFS{FS: b.opts.FS, fault: func(_, name string) error {
		switch {
		case format.IsSegment(filepath.Base(name)):
			missed = true
			return fs.ErrNotExist
		case missed:
			return syscall.EMFILE
		}
		return nil
	}}
	_, err := filestore.Open(b.dir, filestore.Options{FS: fsys, ReadOnly: true})
	require.ErrorIs(t, err, syscall.EMFILE)
	require.NotErrorIs(t, err, store.ErrCorrupt)
}

func TestUnreadableLockFileIsNotEmpty(t *testing.T) {
	t.Parallel()
	disk := crashfs.New()
	require.NoError(t, open(t, "db", filestore.Options{FS: disk}).Close())
	fsys := &flakyFS{FS: disk, fault: func(call, _ string) error {
		if call == "ReadAt" {
			return syscall.EIO
		}
		return nil
	}}
	_, err := filestore.Open("db", filestore.Options{FS: fsys, ReadOnly: true})
	require.ErrorIs(t, err, syscall.EIO)
	require.NotErrorIs(t, err, store.ErrNoDatabase)
}

func TestRepairDoesNotAssumeNoWriter(t *testing.T) {
	t.Parallel()
	b := newBucket(t, filestore.Options{})
	b.put(10)
	fsys := &flakyFS{FS: b.opts.FS, fault: func(call, name string) error {
		if call == "Lock" && strings.HasPrefix(name, b.dir) {
			return syscall.EMFILE
		}
		return nil
	}}
	_, err := filestore.Repair(t.Context(), b.dir, "repaired", filestore.ToolOptions{FS: fsys})
	require.ErrorIs(t, err, syscall.EMFILE)
}

// readOnlyOS is the operating system for a user who cannot write to a directory.
type readOnlyOS struct {
	vfs.OS
	dir string
}

func (o readOnlyOS) Lock(name string) (io.Closer, error) {
	if filepath.Base(filepath.Dir(name)) == filepath.Base(o.dir) {
		return nil, fs.ErrPermission
	}
	return o.OS.Lock(name)
}

func TestRepairFindsWriterWithoutWriteAccess(t *testing.T) {
	t.Parallel()
	b := newBucket(t, filestore.Options{FS: unsynced{}})
	opts := filestore.ToolOptions{FS: readOnlyOS{dir: b.dir}}
	_, err := filestore.Repair(t.Context(), b.dir, t.TempDir(), opts)
	require.ErrorIs(t, err, store.ErrLocked)

	require.NoError(t, b.backend.Close())
	_, err = filestore.Repair(t.Context(), b.dir, t.TempDir(), opts)
	require.NoError(t, err)
}
