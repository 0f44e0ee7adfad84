package wal

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/dirlock"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// This file has the helpers for tests of a whole Log.

// Values of Env.SyncInterval.
const (
	syncAlways time.Duration = 0
	syncNever  time.Duration = -1
)

const testRoot = "db"

var (
	testDir       = filepath.Join(testRoot, "1-b")
	segmentSuffix = filepath.Ext(format.SegmentName(1))
)

func newTestEnv(fsys vfs.FS, syncInterval time.Duration) *Env {
	return &Env{
		FS:           fsys,
		Logger:       slog.New(slog.DiscardHandler),
		SyncInterval: syncInterval,
		SegmentSize:  1 << 20,
		GarbageRatio: 0.25,
	}
}

func newReaderEnv(fsys vfs.FS) *Env {
	env := newTestEnv(fsys, syncNever)
	env.ReadOnly = true
	return env
}

// lockDirectory gives env a lock. Only then do its logs notice that they are idle.
func lockDirectory(t *testing.T, env *Env) {
	lock, err := dirlock.Acquire(env.FS, testRoot, 0)
	require.NoError(t, err)
	require.NoError(t, lock.MarkOpen(func(write func() error) error { return write() }))
	t.Cleanup(func() { _ = lock.Close() })
	env.Lock = lock
}

func newLockedEnv(t *testing.T, syncInterval time.Duration) (*Env, *testDisk) {
	disk := newTestDisk(t)
	env := newTestEnv(disk, syncInterval)
	lockDirectory(t, env)
	return env, disk
}

// createLog returns the log of a new bucket.
func createLog(t *testing.T, env *Env) *Log { return createLogIn(t, env, testDir) }

func createLogIn(t *testing.T, env *Env, dir string) *Log {
	m := &format.Manifest{Bucket: "b"}
	require.NoError(t, env.FS.MakeDir(dir))
	require.NoError(t, bucketdir.WriteManifest(env.FS, dir, m, format.Version, nil))
	require.NoError(t, vfs.SyncDir(env.FS, testRoot))
	l := New(env, dir, m)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func loadLog(t *testing.T, env *Env) (*Log, *TornTail) {
	t.Helper()
	l, torn, err := Load(env, testDir)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l, torn
}

// runInBubble runs a subtest with synctest.Test.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// runWithLog runs a test in a bubble, with a new log on a new disk.
func runWithLog(t *testing.T, syncInterval time.Duration, test func(*testing.T, *Log, *testDisk)) {
	synctest.Test(t, func(t *testing.T) {
		disk := newTestDisk(t)
		test(t, createLog(t, newTestEnv(disk, syncInterval)), disk)
	})
}

// commit appends and publishes. It then waits for the background work of the bubble, which could
// otherwise run into a fault that is meant for the next append.
func commit(l *Log, recs []store.Record, trim ...uint64) error {
	err := l.Append(recs, trim)
	l.Publish()
	synctest.Wait()
	return err
}

// paddedRecord returns a record whose value is that of recordsOf, followed by n equal bytes.
func paddedRecord(revision uint64, n int) []store.Record {
	recs := recordsOf(revision)
	recs[0].Value = append(recs[0].Value, bytes.Repeat([]byte{'.'}, n)...)
	return recs
}

// requireHolds checks that the log in a crash image has exactly these revisions, with their values.
func requireHolds(t *testing.T, image *crashfs.FS, want ...uint64) {
	t.Helper()
	l, _ := loadLog(t, newReaderEnv(image))
	var revisions []uint64
	for rec, err := range l.Records() {
		require.NoError(t, err)
		revisions = append(revisions, rec.Revision)
		value, err := l.Value(rec.Revision)
		require.NoError(t, err)
		require.Equal(t, valueOf(rec.Revision), bytes.TrimRight(value, "."))
	}
	require.Equal(t, want, revisions)
}

// A testDisk is a crashfs that records calls and injects faults. Like those of vfs.OS, its files
// can close their descriptors.
type testDisk struct {
	*crashfs.FS
	mapsNew bool // new files are mappable too, like those of vfs.OS

	mu        sync.Mutex // guards the fields below, and those of the files
	calls     []crashfs.Call
	faults    []fault
	syncDelay time.Duration
	files     []*testFile // that are not closed
	exhausted bool        // a parked file cannot be reopened
	moved     bool        // Check reports vfs.ErrMoved
}

// A fault fails the next call of a kind on a file whose name has a suffix.
type fault struct {
	kind    crashfs.Kind
	suffix  string
	err     error  // nil only postpones the next fault until this call
	written int    // the bytes that a failing WriteAt writes
	then    func() // runs during the call, or nil
}

func segmentFault(kind crashfs.Kind, err error) fault {
	return fault{kind: kind, suffix: segmentSuffix, err: err}
}

// newTestDisk returns a disk with an empty database directory.
func newTestDisk(t *testing.T) *testDisk {
	d := diskOf(crashfs.New())
	require.NoError(t, d.MakeDir(testRoot))
	require.NoError(t, vfs.SyncDir(d, "."))
	return d
}

func diskOf(image *crashfs.FS) *testDisk {
	d := &testDisk{FS: image}
	image.Before(d.before)
	return d
}

func (d *testDisk) before(c crashfs.Call) {
	f, delay := d.record(c)
	if f.err != nil {
		d.FailShort(c.N, f.written, f.err)
	}
	if f.then != nil {
		f.then()
	}
	if c.Kind == crashfs.Sync {
		time.Sleep(delay)
	}
}

// record records a call, and returns its fault, if any.
func (d *testDisk) record(c crashfs.Call) (f fault, syncDelay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls = append(d.calls, c)
	if len(d.faults) > 0 && d.faults[0].kind == c.Kind && strings.HasSuffix(c.Name, d.faults[0].suffix) {
		f = d.faults[0]
		d.faults = d.faults[1:]
	}
	return f, d.syncDelay
}

// inject makes faults happen once each, in order. The test fails unless all of them happen.
func (d *testDisk) inject(t *testing.T, faults ...fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, faults...)
	t.Cleanup(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		require.Empty(t, d.faults, "faults that have not happened")
	})
}

// slowDown makes each sync of a file take a while.
func (d *testDisk) slowDown(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncDelay = delay
}

// takeCalls returns the calls since it was last called.
func (d *testDisk) takeCalls() []crashfs.Call {
	d.mu.Lock()
	defer d.mu.Unlock()
	calls := d.calls
	d.calls = nil
	return calls
}

// kindsOn returns the kinds of the calls on files whose names have a suffix.
func kindsOn(calls []crashfs.Call, suffix string) (kinds []crashfs.Kind) {
	for _, c := range calls {
		if strings.HasSuffix(c.Name, suffix) {
			kinds = append(kinds, c.Kind)
		}
	}
	return kinds
}

// sizeOf returns the total size of the files whose names have a suffix.
func (d *testDisk) sizeOf(suffix string) (size int64) {
	for _, f := range d.Files() {
		if strings.HasSuffix(f.Name, suffix) {
			size += f.Size
		}
	}
	return size
}

// contains reports whether any file contains some bytes.
func (d *testDisk) contains(t *testing.T, part []byte) bool {
	return slices.ContainsFunc(d.Files(), func(f crashfs.Info) bool {
		data, err := d.ReadFile(f.Name)
		require.NoError(t, err)
		return bytes.Contains(data, part)
	})
}

// exhaustDescriptors parks all files, as an idle log does, and keeps them from being reopened.
func (d *testDisk) exhaustDescriptors() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.exhausted = true
	for _, f := range d.files {
		f.parked = f.holds == 0
	}
}

func (d *testDisk) restoreDescriptors() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.exhausted = false
}

// descriptors returns the number of files that have a descriptor.
func (d *testDisk) descriptors() (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		if !f.parked {
			n++
		}
	}
	return n
}

// reportMoved makes all open files report that another program has moved them.
func (d *testDisk) reportMoved() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.moved = true
}

// Create implements vfs.FS.
func (d *testDisk) Create(name string) (vfs.File, error) {
	file, err := d.FS.Create(name)
	if err != nil {
		return nil, err
	}
	if d.mapsNew {
		return mappableFile{d.track(file)}, nil
	}
	return d.track(file), nil
}

// Open implements vfs.FS.
func (d *testDisk) Open(name string) (vfs.File, error) {
	file, err := d.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return mappableFile{d.track(file)}, nil
}

func (d *testDisk) track(file vfs.File) *testFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := &testFile{File: file, disk: d}
	d.files = append(d.files, f)
	return f
}

// A testFile is a vfs.Parker. It needs a descriptor for changes, but not for reads.
type testFile struct {
	vfs.File
	disk   *testDisk
	parked bool
	holds  int
}

var _ vfs.Parker = (*testFile)(nil)

func (f *testFile) Check() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.moved {
		return vfs.ErrMoved
	}
	return nil
}

func (f *testFile) Park() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.parked = f.holds == 0
	return nil
}

func (f *testFile) Hold() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.parked && f.disk.exhausted {
		return fmt.Errorf("%w: %w", vfs.ErrUnopened, syscall.EMFILE)
	}
	f.parked = false
	f.holds++
	return nil
}

func (f *testFile) Release() {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.holds--
}

// reopen gives the file a descriptor, which it can lose again at any time.
func (f *testFile) reopen() error {
	if err := f.Hold(); err != nil {
		return err
	}
	f.Release()
	return nil
}

func (f *testFile) WriteAt(p []byte, offset int64) (int, error) {
	if err := f.reopen(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, offset)
}

func (f *testFile) Truncate(size int64) error {
	if err := f.reopen(); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *testFile) Sync() error {
	if err := f.reopen(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *testFile) Close() error {
	f.disk.mu.Lock()
	f.disk.files = slices.DeleteFunc(f.disk.files, func(other *testFile) bool { return other == f })
	f.disk.mu.Unlock()
	return f.File.Close()
}

// A mappableFile is a vfs.Mapper.
type mappableFile struct{ *testFile }

var _ vfs.Mapper = mappableFile{}

func (f mappableFile) Map(int64, bool) error { return nil }
func (f mappableFile) Detach() error         { return f.Park() }
