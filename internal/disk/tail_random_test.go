package disk_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/disk/progress"
	"github.com/revkv/kv/internal/disk/wal"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// TestRandomTail follows a log through appends, compactions, restarts, power cuts and restores. The
// writer also works between two reads of the Tail, and reads fail. The Tail must reach the records of
// the log, or report a rollback if there was one.
func TestRandomTail(t *testing.T) {
	for seed := range testsize.Scale[uint64](10, 40, 2000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &tailRun{t: t, Rand: rand.New(rand.NewPCG(seed, 0))}
				r.run()
			})
		})
	}
}

// The Tail finds the token of the new writer while the manifest is still the old one.
func TestTailComparesRecordsAfterARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &tailRun{t: t, Rand: rand.New(rand.NewPCG(1, 0))}
		r.start(false)
		r.append(0)
		r.beforeRecovery = func() { require.NoError(t, r.next()) }
		r.replaceLastRecord()
		require.ErrorIs(t, r.next(), wal.ErrRolledBack)
		r.resync()
		r.finish()
	})
}

func TestNewManifestShowsNoFrameBeforeItsSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &tailRun{t: t, Rand: rand.New(rand.NewPCG(1, 0))}
		r.start(false)
		r.append(0)
		require.NoError(t, r.next())
		require.NoError(t, r.backend.Configure("b", []byte("new")))
		r.disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.Sync {
				assert.NoError(t, r.next())
			}
		})
		r.append(0)
		r.disk.Before(nil)
		require.Equal(t, "new", string(r.tail.Config()))
		require.Len(t, r.read, 1)
		r.finish()
	})
}

// A replaced manifest can be the cause of an error, so the Tail retries, but not forever.
func TestTailReportsAnErrorBesideABusyWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &tailRun{t: t, Rand: rand.New(rand.NewPCG(1, 0))}
		r.start(false)
		r.append(0)
		require.NoError(t, r.next())
		r.append(0)
		r.files.before = func(name string) error {
			if filepath.Ext(name) != ".seg" {
				return nil
			}
			return errors.Join(syscall.EIO, r.backend.Configure("b", fmt.Append(nil, r.Uint64())))
		}
		require.ErrorIs(t, r.next(), syscall.EIO)
		r.finish()
	})
}

// A tailRun is a writer and a reader of one log.
type tailRun struct {
	*rand.Rand
	t       *testing.T
	disk    *crashfs.FS
	backup  *crashfs.FS
	inPlace bool // a power cut or a restore changes the open files of the reader

	policy  disk.SyncPolicy
	backend *disk.Backend
	log     *wal.Log
	written map[uint64]string // the live values by revision, each of which is its key with some dots
	created int64             // of the last record

	beforeRecovery func() // runs when a writer has the lock; can be nil

	files    *readerFS
	tail     *wal.Tail
	read     map[uint64]string // the live keys by revision
	calls    int               // of Next
	mayLose  bool              // the log may have lost records since the Tail last caught up
	hasFault bool              // a read has failed in the last call of Next
}

func (r *tailRun) oneIn(n int) bool { return r.IntN(n) == 0 }

// start creates the log, and opens the writer and the Tail.
func (r *tailRun) start(hidesPositions bool) {
	r.disk = crashfs.New()
	r.files = &readerFS{FS: r.disk, run: r, hidesPositions: hidesPositions}
	r.openBackend()
	_, err := r.backend.Create("b", nil)
	require.NoError(r.t, err)
	require.NoError(r.t, r.backend.Close())
	r.backup = r.disk.Everything()
	r.startWriter(r.disk)
	r.openTail()
}

func (r *tailRun) run() {
	if r.oneIn(2) { // otherwise each append is synced
		const never = -1
		r.policy = disk.SyncInterval(never)
	}
	r.inPlace = r.oneIn(2)
	r.start(r.oneIn(3))
	for range 60 {
		switch n := r.IntN(30); {
		case n < 18:
			r.write()
		case n < 26:
			r.catchUp()
		case n == 26:
			require.NoError(r.t, r.backend.Close())
			r.backup = r.disk.Everything()
			r.startWriter(r.disk)
		case n == 27:
			r.replaceDisk(r.backup.Everything())
		case n == 28:
			r.replaceDisk(r.disk.Strict())
		default:
			r.replaceLastRecord()
		}
	}
	r.finish()
}

// finish catches up, and deletes the log.
func (r *tailRun) finish() {
	r.catchUp()
	require.NoError(r.t, r.backend.Delete("b"))
	time.Sleep(time.Second)
	_, err := r.tail.Next()
	require.ErrorIs(r.t, err, store.ErrNotFound)
	r.closeTail()
	require.NoError(r.t, r.backend.Close())
}

func (r *tailRun) openBackend() {
	const segmentSize = 16 << 10 // a small log then rotates after a few records
	var err error
	r.backend, err = disk.Open("db", disk.Options{FS: r.disk, Sync: r.policy, SegmentSize: segmentSize})
	require.NoError(r.t, err)
}

// startWriter opens the log on a disk.
func (r *tailRun) startWriter(image *crashfs.FS) {
	r.disk = image
	r.openBackend()
	time.Sleep(time.Second) // the Tail polls
	if r.beforeRecovery != nil {
		r.beforeRecovery()
	}
	log, err := r.backend.Open("b")
	require.NoError(r.t, err)
	r.log = log.(*wal.Log)
	r.written = map[uint64]string{}
	for rec, err := range r.log.Records() {
		require.NoError(r.t, err)
		value, err := r.log.Value(rec.Revision)
		require.NoError(r.t, err)
		r.written[rec.Revision] = string(value)
	}
}

func (r *tailRun) replaceDisk(image *crashfs.FS) {
	require.NoError(r.t, r.backend.Close())
	r.mayLose = true
	if r.inPlace {
		r.files.changeInPlace(image)
	}
	r.startWriter(image)
}

// replaceLastRecord lets the Tail read a record that a power cut then takes. The next writer seals
// another one with its revision.
func (r *tailRun) replaceLastRecord() {
	image := r.disk.Everything()
	r.append(0)
	r.compare(r.next())
	r.replaceDisk(image)
	r.append(0)
	r.append(8 << 10) // into the next segment
}

// write compacts the log, or appends a record and trims some.
func (r *tailRun) write() {
	if r.oneIn(8) {
		require.NoError(r.t, r.log.Compact(r.t.Context()))
		synctest.Wait()
		return
	}
	trim := slices.DeleteFunc(slices.Sorted(maps.Keys(r.written)), func(uint64) bool { return !r.oneIn(6) })
	r.append(r.IntN(1000), trim...)
}

func (r *tailRun) append(dots int, trim ...uint64) {
	defer synctest.Wait()
	r.created++
	key := fmt.Sprint(r.created)
	value := key + strings.Repeat(".", dots)
	rec := store.Record{Revision: r.log.Newest() + 1, Created: r.created, Operation: store.Put, Key: key, Value: []byte(value)}
	require.NoError(r.t, r.log.Append([]store.Record{rec}, trim))
	r.log.Publish()
	r.written[rec.Revision] = value
	for _, revision := range trim {
		delete(r.written, revision)
	}
}

func (r *tailRun) openTail() {
	live, err := disk.OpenLive("db", disk.Options{FS: r.files, OnDemand: r.oneIn(2), SegmentSize: disk.MinSegmentSize})
	require.NoError(r.t, err)
	r.tail, err = live.Open("b")
	require.NoError(r.t, err)
	r.read = map[uint64]string{}
	for rec, err := range r.tail.Records() {
		require.NoError(r.t, err)
		r.read[rec.Revision] = rec.Key
	}
	r.tail.StopFinding()
	_, finding := r.tail.StartFinding()
	require.False(r.t, finding)
}

func (r *tailRun) closeTail() {
	require.NoError(r.t, r.tail.Close())
	for file := range r.files.open.Range {
		r.t.Errorf("%s is still open", file.(*readerFile).name)
	}
}

func (r *tailRun) resync() {
	require.True(r.t, r.mayLose, "a rollback without a loss")
	r.closeTail()
	r.openTail()
	r.mayLose = false
}

// next applies the result of one call of Next.
func (r *tailRun) next() error {
	defer synctest.Wait()
	release := r.tail.Pin()
	defer release()
	r.calls++
	changes, err := r.tail.Next()
	for _, rec := range changes.Records {
		r.read[rec.Revision] = rec.Key
	}
	for _, revision := range changes.Trimmed {
		delete(r.read, revision)
	}
	return err
}

// disturb runs before a read of the Tail.
func (r *tailRun) disturb(string) error {
	switch r.IntN(30) {
	case 0:
		r.hasFault = true
		return syscall.EIO
	case 1, 2, 3:
		r.write()
	}
	return nil
}

// catchUp reads with disturbances, and then compares.
func (r *tailRun) catchUp() {
	r.hasFault = false
	r.files.before = r.disturb
	err := r.next()
	r.files.before = nil
	if r.hasFault && errors.Is(err, syscall.EIO) {
		err = nil
	}
	r.compare(err)
}

// compare reads what is left after a call of Next, given its error, and compares the Tail with the log.
func (r *tailRun) compare(err error) {
	time.Sleep(10 * time.Millisecond) // without positions, the Tail polls so often
	if err == nil && r.tail.Changed() {
		err = r.next()
	}
	if errors.Is(err, wal.ErrRolledBack) {
		r.resync()
		err = r.next()
	}
	require.NoError(r.t, err)
	r.mayLose = false
	require.False(r.t, r.tail.Changed())
	require.False(r.t, r.files.hidesPositions && r.tail.HasPosition())
	require.Len(r.t, r.read, len(r.written))
	for revision := range r.log.Newest() + 1 {
		value, err := r.tail.Value(revision)
		if want := r.written[revision]; want != string(value) || strings.TrimRight(want, ".") != r.read[revision] {
			r.t.Fatalf("revision %d is %.10q, but has the key %q and the value %.10q: %v", revision, want, r.read[revision], value, err)
		}
	}
}

// A readerFS is the current disk of a run.
type readerFS struct {
	vfs.FS         // for the methods that a reader does not call
	run            *tailRun
	hidesPositions bool
	before         func(name string) error // runs before each read; can be nil
	open           sync.Map                // of *readerFile
}

func (d *readerFS) List(dir string) ([]string, error)   { return d.run.disk.List(dir) }
func (d *readerFS) Lock(name string) (io.Closer, error) { return d.run.disk.Lock(name) }

func (d *readerFS) Open(name string) (vfs.File, error) {
	if d.hidesPositions && filepath.Base(name) == progress.FileName {
		return nil, fs.ErrNotExist
	}
	f, err := d.run.disk.Open(name)
	if err != nil {
		return nil, err
	}
	file := &readerFile{File: f, fs: d, name: name, call: d.run.calls}
	d.open.Store(file, nil)
	return file, nil
}

// changeInPlace gives the open files their contents in an image. It does that once for each, because
// the next writer can give its name to another file.
func (d *readerFS) changeInPlace(image *crashfs.FS) {
	for key := range d.open.Range {
		file := key.(*readerFile)
		if f, err := image.Open(file.name); err == nil {
			file.File = f
		}
		file.name += ".changed"
	}
}

type readerFile struct {
	vfs.File
	fs   *readerFS
	name string
	call int // of Next, during or after which it was opened
}

func (f *readerFile) ReadAt(p []byte, offset int64) (int, error) {
	// The Tail opens the files of segments concurrently, which a seed could not repeat.
	isOpening := f.call == f.fs.run.calls && unicode.IsDigit(rune(filepath.Base(f.name)[0]))
	if f.fs.before != nil && !isOpening {
		if err := f.fs.before(f.name); err != nil {
			return 0, err
		}
	}
	return f.File.ReadAt(p, offset)
}

func (f *readerFile) Close() error {
	f.fs.open.Delete(f)
	return f.File.Close()
}
