package tests_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// openDir opens a directory until the end of the test.
func openDir(t testing.TB, open func(string, ...kv.OpenOption) (*kv.DB, error), dir string) *kv.DB {
	t.Helper()
	db, err := open(dir, kv.SegmentSize(4096), kv.SyncNever())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func bucket(t testing.TB, db *kv.DB, name string) *kv.Bucket {
	t.Helper()
	b, err := db.Bucket(t.Context(), name)
	require.NoError(t, err)
	return b
}

// filledDir returns a directory with a bucket B, and its dump.
func filledDir(t testing.TB) (dir, contents string) {
	t.Helper()
	dir, err := vfs.OS{}.Resolve(filepath.Join(t.TempDir(), "db")) // as errors and reports name it
	require.NoError(t, err)
	db := openDir(t, kv.Open, dir)
	b := apitest.NewBucket(t, db, kv.Config{History: 3, Description: "text"})
	apitest.Put(t, b, "a", "b", "a", "c")
	require.NoError(t, errOf(b.Put(t.Context(), "large", bytes.Repeat([]byte("large "), 5000), kv.KeyTTL(time.Hour))))
	require.NoError(t, errOf(b.Delete(t.Context(), "c")))
	contents = apitest.Dump(t, b)
	require.NoError(t, db.Close())
	return dir, contents
}

// bytesIn returns the contents of all files below a directory except the marker, which names a process.
func bytesIn(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name() == "REVKV" {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	}))
	return files
}

// A backup has one state, and the writers do not wait for its reader.
func TestBackup(t *testing.T) {
	dir, contents := filledDir(t)
	var archive bytes.Buffer
	db := openDir(t, kv.Open, dir)
	require.NoError(t, db.Backup(t.Context(), writer{&archive, func() error {
		apitest.Put(t, bucket(t, db, "B"), "a", "b", "new")
		return nil
	}}))
	text := archive.Bytes()

	require.ErrorIs(t, kv.Restore(t.Context(), bytes.NewReader(text), dir), fs.ErrExist)
	restored := filepath.Join(t.TempDir(), "a", "b")
	damaged := bytes.Replace(text, []byte("large large"), []byte("large LARGE"), 1)
	err := kv.Restore(t.Context(), bytes.NewReader(damaged), restored)
	require.ErrorIs(t, err, kv.ErrCorrupt)
	require.ErrorAs(t, err, new(*store.CorruptError))
	require.Empty(t, bytesIn(t, restored))

	require.NoError(t, kv.Restore(t.Context(), bytes.NewReader(text), restored))
	b := bucket(t, openDir(t, kv.Open, restored), "B")
	require.Equal(t, contents, apitest.Dump(t, b))
	require.Equal(t, bucket(t, db, "B").Config(), b.Config())
	revision, err := b.Put(t.Context(), "next", nil)
	require.NoError(t, err)
	require.EqualValues(t, 7, revision)
}

// TestRepair damages a value. Reading it is an error, Verify finds the place, and Repair saves
// everything else.
func TestRepair(t *testing.T) {
	dir, contents := filledDir(t)
	report, err := kv.Verify(t.Context(), dir, nil)
	require.NoError(t, err)
	require.NoError(t, report.Err())
	require.Equal(t, 6, report.Buckets[0].Revisions)

	var file string
	for path, data := range bytesIn(t, dir) {
		if strings.Contains(data, "large large") {
			file = path
			require.NoError(t, os.WriteFile(path, []byte(strings.Replace(data, "large large", "large LARGE", 1)), 0o666))
		}
	}
	before := bytesIn(t, dir)
	_, err = bucket(t, openDir(t, kv.OpenReadOnly, dir), "B").Get(t.Context(), "large")
	require.ErrorIs(t, err, kv.ErrCorrupt)
	report, err = kv.Verify(t.Context(), dir, nil)
	require.NoError(t, err)
	require.ErrorIs(t, report.Err(), kv.ErrCorrupt)

	repaired := filepath.Join(t.TempDir(), "repaired")
	report, err = kv.Repair(t.Context(), dir, repaired, nil)
	require.NoError(t, err)
	require.Equal(t, before, bytesIn(t, dir))
	require.Len(t, report.Damage, 1)
	require.Equal(t, file, report.Damage[0].File)
	require.Equal(t, []filestore.Revisions{{First: 5, Last: 5}}, report.Damage[0].Lost)
	want := strings.Join(strings.Split(contents, "5 large")[:1], "") + "6 c DELETE\n"
	require.Equal(t, want, apitest.Dump(t, bucket(t, openDir(t, kv.Open, repaired), "B")))

	for path := range before { // also without a configuration
		if filepath.Base(path) == "MANIFEST" && filepath.Dir(path) != dir {
			require.NoError(t, os.Remove(path))
		}
	}
	require.NoError(t, errOf(kv.Repair(t.Context(), dir, repaired+"2", nil)))
	require.Equal(t, want, apitest.Dump(t, bucket(t, openDir(t, kv.Open, repaired+"2"), "B")))
}

// Verify knows the rules for configurations, which the file store does not.
func TestVerifyConfigurations(t *testing.T) {
	for _, row := range []struct {
		config string
		want   error
	}{
		{`{"bucket":"b","history":1}`, nil},
		{`{"bucket":"b","history":1,"importing":true}`, nil},
		{`no JSON`, kv.ErrCorrupt},
		{`{"bucket":"b","history":65}`, kv.ErrHistoryTooLarge},
		{`{"bucket":"c","history":1}`, kv.ErrInvalidConfig},
	} {
		dir := t.TempDir()
		backend, err := filestore.Open(dir, filestore.Options{})
		require.NoError(t, err)
		log, err := backend.Create("b", []byte(row.config))
		require.NoError(t, err)
		require.NoError(t, log.Append([]store.Record{{Revision: 1, Operation: store.Put, Key: "key"}}, nil))
		require.NoError(t, backend.Close())
		report, err := kv.Verify(t.Context(), dir, nil)
		require.NoError(t, err)
		require.ErrorIs(t, report.Err(), row.want)
	}
}

// tools are all calls that process a whole bucket or directory.
func tools(t *testing.T) map[string]func(ctx context.Context) error {
	dir, _ := filledDir(t)
	db := openDir(t, kv.OpenReadOnly, dir)
	b := bucket(t, db, "B")
	text := export(t, b)
	var archive bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &archive))
	fresh := func() string { return filepath.Join(t.TempDir(), "db") }
	return map[string]func(ctx context.Context) error{
		"export":  func(ctx context.Context) error { return b.Export(ctx, io.Discard) },
		"import":  func(ctx context.Context) error { return errOf(kv.New().Import(ctx, strings.NewReader(text))) },
		"backup":  func(ctx context.Context) error { return db.Backup(ctx, io.Discard) },
		"restore": func(ctx context.Context) error { return kv.Restore(ctx, bytes.NewReader(archive.Bytes()), fresh()) },
		"verify":  func(ctx context.Context) error { return errOf(kv.Verify(ctx, dir, nil)) },
		"repair":  func(ctx context.Context) error { return errOf(kv.Repair(ctx, dir, fresh(), nil)) },
	}
}

func TestToolsWithoutContext(t *testing.T) {
	for name, run := range tools(t) {
		require.NoError(t, run(t.Context()), name)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.Equal(t, context.Canceled, run(ended), name)
		require.ErrorIs(t, run(nil), kv.ErrInvalidOption, name)
	}
}

// Progress never decreases, and ends near the total.
func TestProgress(t *testing.T) {
	dir, _ := filledDir(t)
	var done, total int64
	progress := func(d, n int64) {
		require.GreaterOrEqual(t, d, done)
		done, total = d, n
	}
	require.NoError(t, errOf(kv.Verify(t.Context(), dir, progress)))
	require.Positive(t, done)
	require.GreaterOrEqual(t, total, done)
	done = 0
	require.NoError(t, errOf(kv.Repair(t.Context(), dir, filepath.Join(t.TempDir(), "db"), progress)))
	require.Positive(t, done)
	require.GreaterOrEqual(t, total, done)
}

func TestWrongDirectories(t *testing.T) {
	empty, missing := t.TempDir(), filepath.Join(t.TempDir(), "missing")
	dir, _ := filledDir(t)
	for _, row := range []struct{ err, want error }{
		{kv.New().Backup(t.Context(), io.Discard), errors.ErrUnsupported},
		{errOf(kv.Open(filepath.Dir(dir))), kv.ErrNoDatabase}, // it has other files
		{errOf(kv.OpenReadOnly(missing)), fs.ErrNotExist},
		{errOf(kv.Verify(t.Context(), missing, nil)), fs.ErrNotExist},
		{errOf(kv.Repair(t.Context(), missing, missing+"2", nil)), fs.ErrNotExist},
		{errOf(kv.Repair(t.Context(), empty, missing+"2", nil)), kv.ErrNoDatabase},
		{errOf(kv.Repair(t.Context(), dir, filepath.Dir(dir), nil)), fs.ErrExist},
	} {
		require.ErrorIs(t, row.err, row.want)
	}
	require.NoDirExists(t, missing)
}

// Repair saves an imported bucket that has lost its manifest, but not the remains of an import that was
// interrupted.
func TestRepairImported(t *testing.T) {
	dir, repaired := filepath.Join(t.TempDir(), "db"), filepath.Join(t.TempDir(), "db")
	db := openDir(t, kv.Open, dir)
	apitest.Put(t, apitest.NewBucket(t, db, kv.Config{History: 2}), "k")
	text := export(t, bucket(t, db, "B"))
	b, err := db.ImportAs(t.Context(), "imported", strings.NewReader(text))
	require.NoError(t, err)
	apitest.Put(t, b, "k")
	want := apitest.Dump(t, b)
	require.NoError(t, db.Close())
	require.NoError(t, os.Remove(filepath.Join(dir, "2-imported", "MANIFEST")))
	require.NoError(t, errOf(kv.Repair(t.Context(), dir, repaired, nil)))
	db = openDir(t, kv.Open, repaired)
	require.Equal(t, want, apitest.Dump(t, bucket(t, db, "imported")))
	require.EqualValues(t, 2, bucket(t, db, "imported").Config().History)
	require.NoError(t, db.Close())

	backend, err := filestore.Open(repaired, filestore.Options{})
	require.NoError(t, err)
	require.NoError(t, errOf(backend.Create("rest", []byte(`{"bucket":"rest","importing":true}`))))
	require.NoError(t, backend.Close())
	report, err := kv.Verify(t.Context(), repaired, nil)
	require.NoError(t, err)
	require.Len(t, report.Buckets, 2)
}

// A bucket whose name is lost does not take the name of another one.
func TestRepairKeepsNames(t *testing.T) {
	dir, repaired := filepath.Join(t.TempDir(), "db"), filepath.Join(t.TempDir(), "db")
	db := openDir(t, kv.Open, dir)
	for _, name := range []string{"Orders", "orders"} {
		require.NoError(t, errOf(db.CreateBucket(t.Context(), kv.Config{Bucket: name})))
	}
	apitest.Put(t, bucket(t, db, "orders"), "k")
	want := apitest.Dump(t, bucket(t, db, "orders"))
	require.NoError(t, db.Close())
	manifest := filepath.Join(dir, "1-orders", "MANIFEST")
	text, err := os.ReadFile(manifest)
	require.NoError(t, err)
	text[20] ^= 1
	require.NoError(t, os.WriteFile(manifest, text, 0o600))
	require.NoError(t, errOf(kv.Repair(t.Context(), dir, repaired, nil)))
	require.Equal(t, want, apitest.Dump(t, bucket(t, openDir(t, kv.Open, repaired), "orders")))
}

// Repair locks its source against writers.
func TestRepairLocksItsSource(t *testing.T) {
	dir, repaired := filepath.Join(t.TempDir(), "db"), filepath.Join(t.TempDir(), "repaired")
	db, err := kv.Open(dir)
	require.NoError(t, err)
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	_, err = b.Put(t.Context(), "key", make([]byte, 1<<20)) // so that there is progress
	require.NoError(t, err)
	_, err = kv.Repair(t.Context(), dir, repaired, nil)
	require.ErrorIs(t, err, kv.ErrLocked)
	require.NoDirExists(t, repaired)
	require.NoError(t, db.Close())

	var opening error
	_, err = kv.Repair(t.Context(), dir, repaired, func(done, total int64) {
		if done < total {
			_, opening = kv.Open(dir)
		}
	})
	require.NoError(t, err)
	require.ErrorIs(t, opening, kv.ErrLocked)
	db, err = kv.Open(dir)
	require.NoError(t, err)
	require.NoError(t, db.Close())
}

// After a power cut, the progress file can be older than acknowledged writes. The lock of Repair does not
// make readers trust it.
func TestLiveReaderIsCurrentDuringARepair(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a lock cannot be converted")
	}
	ctx := t.Context()
	before, dir := t.TempDir(), t.TempDir()
	db, err := kv.Open(before)
	require.NoError(t, err)
	defer db.Close()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
	require.NoError(t, err)
	require.NoError(t, errOf(b.PutString(ctx, "token", "valid")))
	old, err := os.ReadFile(filepath.Join(before, ".progress"))
	require.NoError(t, err)
	require.NoError(t, errOf(b.PutString(ctx, "token", "revoked")))
	require.NoError(t, os.CopyFS(dir, os.DirFS(before)))
	require.NoError(t, os.WriteFile(filepath.Join(dir, ".progress"), old, 0o600))

	var seen kv.Entry
	duringRepair := sync.OnceFunc(func() {
		reader, err := kv.OpenReadOnly(dir, kv.Live())
		require.NoError(t, err)
		defer reader.Close()
		seen, err = bucket(t, reader, "B").Get(ctx, "token")
		require.NoError(t, err)
		require.ErrorIs(t, errOf(kv.Open(dir)), kv.ErrLocked)
	})
	require.NoError(t, errOf(kv.Repair(ctx, dir, t.TempDir(), func(_, _ int64) { duringRepair() })))
	require.Equal(t, "revoked", string(seen.Value))
	require.NoError(t, openDir(t, kv.Open, dir).Close())
}

// A key that no client could write is damage: it would break the protocol of NATS.
func TestHostileKey(t *testing.T) {
	disk := crashfs.New()
	opts := filestore.Options{FS: disk}
	backend, err := filestore.Open("db", opts)
	require.NoError(t, err)
	db, err := kv.OpenBackend(backend)
	require.NoError(t, err)
	apitest.NewBucket(t, db, kv.Config{})
	require.NoError(t, db.Close())
	backend, err = filestore.Open("db", opts)
	require.NoError(t, err)
	log, err := backend.Open("B")
	require.NoError(t, err)
	require.NoError(t, log.Append([]store.Record{{Revision: 1, Operation: store.Put, Key: "a\r\nINFO {}\r\n"}}, nil))
	log.(store.ValueReader).Publish()
	var archive bytes.Buffer
	require.NoError(t, backend.Backup(t.Context(), &archive))
	require.NoError(t, backend.Close())
	db, err = kv.Open("db", kv.FileSystem(disk))
	require.NoError(t, err)
	require.ErrorIs(t, errOf(db.Bucket(t.Context(), "B")), kv.ErrCorrupt)
	require.NoError(t, db.Close())
	require.ErrorIs(t, kv.Restore(t.Context(), &archive, t.TempDir()), kv.ErrCorrupt)
}
