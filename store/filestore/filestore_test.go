package filestore_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/store/storetest"
)

var crashAll = flag.Bool("crash.all", false, "fail every disk call and damage every bit instead of some")

// stride returns how far a test advances from one disk call or byte to the next: by 1 with
// -crash.all, by n in full runs, and by about 4 and 12 times that in medium and quick ones.
func stride(n int) int {
	if *crashAll {
		return 1
	}
	return testsize.Scale(12*n+1, 4*n+1, n)
}

// policies are the sync policies under test.
var policies = map[string]filestore.SyncPolicy{
	"always": filestore.SyncAlways(),
	"every":  filestore.SyncEvery(1e6),
	"never":  filestore.SyncNever(),
}

// costlyPolicies are those of the tests that take seconds for each.
var costlyPolicies = testsize.Only(policies, "always")

func TestConformance(t *testing.T) {
	t.Parallel()
	for name, policy := range costlyPolicies {
		t.Run(name, func(t *testing.T) {
			storetest.Run(t, func(t testing.TB) storetest.Place {
				dir := t.TempDir()
				return func() (store.Backend, error) {
					return filestore.Open(dir, filestore.Options{FS: unsynced{}, Sync: policy, SegmentSize: filestore.MinSegmentSize})
				}
			})
		})
	}
}

// unsynced is the file system of the operating system without syncs.
type unsynced struct{ vfs.OS }

type (
	unsyncedDir  struct{ vfs.Dir }
	unsyncedFile struct{ vfs.Mapper }
)

func (unsyncedDir) Sync() error  { return nil }
func (unsyncedFile) Sync() error { return nil }

func (u unsynced) OpenDir(dir string) (vfs.Dir, error) {
	d, err := u.OS.OpenDir(dir)
	return unsyncedDir{d}, err
}

func (u unsynced) OpenWrite(name string) (vfs.File, error) { return unsync(u.OS.OpenWrite(name)) }
func (u unsynced) Create(name string) (vfs.File, error)    { return unsync(u.OS.Create(name)) }

func unsync(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f.(vfs.Mapper)}, nil
}

// A bucket is an open bucket with its expected records.
type bucket struct {
	testing.TB
	store.ValueReader
	dir     string
	opts    filestore.Options
	backend *filestore.Backend
	want    map[uint64]store.Record
	newest  uint64

	compression *bool // the setting of the log, or nil if it has none
}

// newBucket creates a bucket in a new directory. By default it is in memory and has the smallest
// segments.
func newBucket(t testing.TB, opts filestore.Options) *bucket {
	t.Helper()
	if opts.SegmentSize == 0 {
		opts.SegmentSize = filestore.MinSegmentSize
	}
	if opts.FS == nil {
		opts.FS = crashfs.New()
	}
	b := &bucket{TB: t, dir: "db", opts: opts, want: map[uint64]store.Record{}}
	if _, ok := opts.FS.(*crashfs.FS); !ok {
		b.dir = resolved(t, filepath.Join(t.TempDir(), "db"))
	}
	b.backend = open(t, b.dir, opts)
	b.ValueReader = create(t, b.backend, "b")
	t.Cleanup(func() { _ = b.backend.Close() })
	return b
}

func open(t testing.TB, dir string, opts filestore.Options) *filestore.Backend {
	t.Helper()
	backend, err := filestore.Open(dir, opts)
	require.NoError(t, err)
	return backend
}

func create(t testing.TB, backend *filestore.Backend, name string) store.ValueReader {
	t.Helper()
	log, err := backend.Create(name, []byte("config of "+name))
	require.NoError(t, err)
	return log.(store.ValueReader)
}

// record returns the next record, with a value of size bytes.
func (b *bucket) record(size int) store.Record {
	b.newest++
	return store.Record{
		Revision: b.newest, Operation: store.Put, Key: fmt.Sprintf("key.%d", b.newest%100),
		Value: valueOf(b.newest, size), Created: 1_700_000_000_000_000_000 + 1000*int64(b.newest),
	}
}

// valueOf returns a value that is unique for its revision.
func valueOf(revision uint64, size int) []byte {
	word := fmt.Appendf(nil, "%d,", revision)
	return bytes.Repeat(word, size/len(word)+1)[:size]
}

// try appends and publishes. After success it updates the expected records.
func (b *bucket) try(recs []store.Record, trim ...uint64) error {
	err := b.Append(recs, trim)
	if err != nil {
		return err
	}
	b.Publish()
	for _, rec := range recs {
		b.want[rec.Revision] = rec
	}
	for _, revision := range trim {
		delete(b.want, revision)
	}
	return nil
}

// put appends a record with a value of size bytes, and trims revisions.
func (b *bucket) put(size int, trim ...uint64) {
	b.Helper()
	require.NoError(b, b.try([]store.Record{b.record(size)}, trim...))
}

// overwrite puts n records and trims old ones, so that keep are left.
func (b *bucket) overwrite(n, keep, size int) {
	b.Helper()
	for range n {
		if old := b.newest + 1 - uint64(keep); b.newest >= uint64(keep) {
			b.put(size, old)
		} else {
			b.put(size)
		}
	}
}

// check reads all values.
func (b *bucket) check() {
	b.Helper()
	for revision, rec := range b.want {
		value, err := b.Value(revision)
		require.NoError(b, err, "revision %d", revision)
		require.Equal(b, string(rec.Value), string(value), "revision %d", revision)
	}
}

// reopen closes the directory and opens it again.
func (b *bucket) reopen() {
	b.Helper()
	require.NoError(b, b.backend.Close())
	b.open()
}

// open opens the directory and checks the bucket.
func (b *bucket) open() {
	b.Helper()
	b.backend = open(b, b.dir, b.opts)
	log, err := b.backend.Open("b")
	require.NoError(b, err)
	b.ValueReader = log.(store.ValueReader)
	if b.compression != nil {
		b.compress(*b.compression)
	}
	records, err := recordsOf(b)
	require.NoError(b, err)
	require.Equal(b, slices.Sorted(maps.Keys(b.want)), revisionsOf(records))
	for _, rec := range records {
		require.Equal(b, b.want[rec.Revision], rec)
	}
	require.LessOrEqual(b, b.Newest(), b.newest) // rejected revisions are above
}

// recordsOf returns the records of a newly opened log, with their values.
func recordsOf(log store.ValueReader) (records []store.Record, err error) {
	for rec, err := range log.Records() {
		if err != nil {
			return nil, err
		}
		if rec.Value, err = log.Value(rec.Revision); err != nil {
			return nil, err
		}
		records = append(records, rec.Record)
	}
	return records, nil
}

func revisionsOf(records []store.Record) (revisions []uint64) {
	for _, rec := range records {
		revisions = append(revisions, rec.Revision)
	}
	return revisions
}

// A state is the contents of a bucket.
type state struct {
	Config  string
	Newest  uint64
	Records []store.Record
}

// read opens a directory and returns the states of its buckets.
func read(dir string, opts filestore.Options) (states map[string]state, err error) {
	backend, err := filestore.Open(dir, opts)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, backend.Close()) }()
	buckets, err := backend.Buckets()
	if err != nil {
		return nil, err
	}
	states = map[string]state{}
	for _, b := range buckets {
		log, err := backend.Open(b.Name)
		if err != nil {
			return nil, err
		}
		records, err := recordsOf(log.(store.ValueReader))
		if err != nil {
			return nil, err
		}
		states[b.Name] = state{string(b.Config), log.Newest(), records}
	}
	return states, nil
}

func mustRead(t testing.TB, dir string, opts filestore.Options) map[string]state {
	t.Helper()
	states, err := read(dir, opts)
	require.NoError(t, err)
	return states
}

// segments returns the paths and the sizes of all segments. Compaction may remove some of them
// concurrently.
func segments(t testing.TB, fsys vfs.FS, dir string) map[string]int64 {
	t.Helper()
	sizes := map[string]int64{}
	names, err := fsys.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		files, _ := fsys.List(filepath.Join(dir, name))
		for _, file := range files {
			path := filepath.Join(dir, name, file)
			if f, err := fsys.Open(path); err == nil && strings.HasSuffix(file, ".seg") {
				sizes[path], err = f.Size()
				require.NoError(t, errors.Join(err, f.Close()))
			}
		}
	}
	return sizes
}

func total(sizes map[string]int64) (sum int64) {
	for _, size := range sizes {
		sum += size
	}
	return sum
}

// TestRandom appends, trims, pins, reads and reopens at random. The segments are very small, so
// they are sealed and compacted often. Verify, Repair and Open must agree about the result.
// Some runs turn compression on and off.
func TestRandom(t *testing.T) {
	for name, policy := range policies {
		for i, garbage := range []float64{0.02, filestore.DefaultGarbage, 0.9} {
			t.Run(fmt.Sprintf("%s/%.2f", name, garbage), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					r := &randomRun{newBucket(t, filestore.Options{FS: disk, Sync: policy, Garbage: garbage}), rand.New(rand.NewPCG(uint64(i), 2)), nil}
					for range testsize.Pick(250, 1000) {
						r.step()
						if i == 1 && r.rng.IntN(100) == 0 {
							r.compress(r.rng.IntN(2) == 0)
						}
					}
					r.check()
					checkTools(t, disk.Everything())
					require.NoError(t, r.backend.Close())
					require.Empty(t, disk.Unclosed())
				})
			})
		}
	}
}

type randomRun struct {
	*bucket
	rng  *rand.Rand
	pins []pin
}

// A pin keeps the state of the bucket at the time of Pin.
type pin struct {
	release func()
	want    map[uint64]store.Record
}

func (r *randomRun) step() {
	r.Helper()
	switch n := r.rng.IntN(100); {
	case n < 2:
		r.reopen()
		for _, p := range r.pins {
			p.release()
		}
		r.pins = nil
	case n < 5:
		r.pins = append(r.pins, pin{r.Pin(), maps.Clone(r.want)})
	case n < 10 && len(r.pins) > 0:
		i := r.rng.IntN(len(r.pins))
		r.pins[i].release()
		r.pins = slices.Delete(r.pins, i, i+1)
	case n < 13:
		now := r.want
		for _, p := range r.pins {
			r.want = p.want
			r.check()
		}
		r.want = now
		r.check()
	case n < 18:
		synctest.Wait() // for compaction
	default:
		var recs []store.Record
		for range r.rng.IntN(4) * r.rng.IntN(3) {
			r.newest += r.rng.Uint64N(3)
			rec := r.record(r.rng.IntN(200))
			switch r.rng.IntN(20) {
			case 0:
				rec = r.record(r.rng.IntN(3 * filestore.MinSegmentSize))
			case 1, 2:
				rec.Operation, rec.Value, rec.Deadline = store.Purge, []byte{}, r.rng.Int64()
			}
			recs = append(recs, rec)
		}
		kept := slices.Sorted(maps.Keys(r.want))
		trim := []uint64{0, r.newest + 1, 1}[:r.rng.IntN(4)] // ignored by Append
		for range r.rng.IntN(10) * max(0, len(kept)-50) / 60 {
			trim = append(trim, kept[r.rng.IntN(len(kept))])
		}
		if r.rng.IntN(20) == 0 && len(recs) > 0 {
			trim = append(trim, recs[0].Revision)
		}
		require.NoError(r, r.try(recs, trim...))
	}
}

// checkTools requires that Verify finds no damage in "db", and that Repair copies the same state
// that Open finds.
func checkTools(t testing.TB, disk *crashfs.FS) {
	t.Helper()
	report, err := filestore.Verify(t.Context(), "db", filestore.ToolOptions{FS: disk})
	require.NoError(t, err)
	require.NoError(t, report.Err())
	_, err = filestore.Repair(t.Context(), "db", "repaired", filestore.ToolOptions{FS: disk})
	require.NoError(t, err)
	require.Equal(t, mustRead(t, "db", filestore.Options{FS: disk}), mustRead(t, "repaired", filestore.Options{FS: disk}))
}
