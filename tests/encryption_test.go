package tests_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/kvundo"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const hush = "hushhush" // is part of everything that must not be readable

var (
	firstKey  = []byte("the first key, with its 32 bytes")
	secondKey = []byte("a second key, also with 32 bytes")
	withFirst = kv.Encrypt(firstKey)

	keptForADay = kvbackup.Options{Keep: 24 * time.Hour, Every: 24 * time.Hour}
)

// An encryptionTest has a directory for all files of a test.
type encryptionTest struct {
	*testing.T
	root string
}

func newEncryptionTest(t *testing.T) encryptionTest { return encryptionTest{t, t.TempDir()} }

func (t encryptionTest) in(name string) string { return filepath.Join(t.root, name) }

// ok fails the test if the last result of a call is an error.
func (t encryptionTest) ok(results ...any) {
	t.Helper()
	err, _ := results[len(results)-1].(error)
	require.NoError(t, err)
}

func (t encryptionTest) open(name string, opts ...kv.OpenOption) (*kv.DB, *kv.Bucket) {
	t.Helper()
	db, err := kv.Open(t.in(name), append(opts, kv.SyncNever())...)
	t.ok(err)
	b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "app", History: 3})
	t.ok(err)
	return db, b
}

const filledKeys = 100

// fill creates the directory data, the repository repo and the file archive.
func (t encryptionTest) fill(opts ...kv.OpenOption) {
	db, b := t.open("data", opts...)
	for i := range filledKeys {
		t.ok(b.PutString(t.Context(), fmt.Sprint(hush, i), strings.Repeat(hush, 100)))
	}
	var archive bytes.Buffer
	t.ok(db.Backup(t.Context(), &archive))
	t.ok(os.WriteFile(t.in("archive"), archive.Bytes(), 0o600))
	t.save(db)
}

// save saves a point, and closes the database.
func (t encryptionTest) save(db *kv.DB) {
	t.Helper()
	backup, err := kvbackup.Start(db, t.in("repo"), keptForADay)
	t.ok(err)
	t.ok(errors.Join(backup.Close(), db.Close()))
}

// count returns the number of values in a directory or a backup.
func (t encryptionTest) count(name string, opts ...kv.OpenOption) (n int) {
	t.Helper()
	db, _, err := kvbackup.Open(t.Context(), t.in(name), time.Time{}, opts...)
	t.ok(err)
	defer db.Close()
	b, err := db.Bucket(t.Context(), "app")
	t.ok(err)
	for _, err := range b.Entries(t.Context(), ">") {
		t.ok(err)
		n++
	}
	return n
}

// files returns the contents of all files by their paths.
func (t encryptionTest) files() map[string]string {
	all := map[string]string{}
	t.ok(filepath.WalkDir(t.root, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(name)
		all[name] = string(data)
		return err
	}))
	return all
}

func (t encryptionTest) glob(pattern string) []string {
	names, err := filepath.Glob(t.in(pattern))
	t.ok(err)
	require.NotEmpty(t, names, pattern)
	return names
}

func (t encryptionTest) change(name string, f func(data []byte)) {
	data, err := os.ReadFile(name)
	t.ok(err)
	f(data)
	t.ok(os.WriteFile(name, data, 0o600))
}

func errorOf(results ...any) error {
	err, _ := results[len(results)-1].(error)
	return err
}

// A tappedFS passes each write to a function, so it also sees the files that do not last.
type tappedFS struct {
	vfs.OS
	tap func(name string, data []byte)
}

type tappedFile struct {
	vfs.File
	tap func(data []byte)
}

func (t tappedFS) Create(name string) (vfs.File, error)    { return t.wrap(t.OS.Create, name) }
func (t tappedFS) OpenWrite(name string) (vfs.File, error) { return t.wrap(t.OS.OpenWrite, name) }

func (t tappedFS) wrap(open func(string) (vfs.File, error), name string) (vfs.File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return tappedFile{f, func(data []byte) { t.tap(name, data) }}, nil
}

func (f tappedFile) WriteAt(p []byte, off int64) (int, error) {
	f.tap(p)
	return f.File.WriteAt(p, off)
}

func TestWithAKeyNoFileShowsData(test *testing.T) {
	t := newEncryptionTest(test)
	ctx := t.Context()
	check := func(name string, data []byte) {
		for _, needle := range []string{hush, `"segments"`, `"marks"`, string(firstKey), hex.EncodeToString(firstKey)} {
			if bytes.Contains(data, []byte(needle)) {
				t.Errorf("%s shows %q", name, needle)
			}
		}
	}
	var log bytes.Buffer
	db, err := kv.Open(t.in("data"), withFirst, kv.FileSystem(tappedFS{tap: check}), kv.LoadOnDemand(), kv.SegmentSize(1<<15),
		kv.Logger(slog.New(slog.NewTextHandler(&log, nil))))
	t.ok(err)
	backup, err := kvbackup.Start(db, t.in("repo"), keptForADay)
	t.ok(err)
	var writers sync.WaitGroup
	for i, name := range []string{"app", "b", "c", "d", "e", "f"} { // several busy buckets
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: name, Description: hush, Compression: i%2 == 1})
		t.ok(err)
		t.ok(b.Attach(ctx, "note", []byte(hush)))
		writers.Go(func() {
			for i := range testsize.Scale(filledKeys, 150, 150) {
				header := kv.Headers(map[string][]string{hush: {hush}})
				if _, err := b.PutString(ctx, fmt.Sprint(hush, i%filledKeys), strings.Repeat(hush, 50), header); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	b, err := db.Bucket(ctx, "app")
	t.ok(err)
	t.ok(backup.Save(ctx))
	t.ok(b.Shred(ctx, hush+"7"))
	t.ok(b.Compact(ctx))
	before, err := backup.Save(ctx)
	t.ok(err)
	t.ok(b.Delete(ctx, hush+"1"))
	t.ok(backup.Save(ctx))
	plan, err := kvundo.NewPlan(ctx, b, kvundo.Options{Since: kvundo.Time(before), From: t.in("repo")})
	t.ok(err)
	t.ok(plan.Apply(ctx))
	var archive bytes.Buffer
	t.ok(db.Backup(ctx, &archive))
	t.ok(os.WriteFile(t.in("archive"), archive.Bytes(), 0o600))
	printed := fmt.Sprintf("%v %+v %#v", db, db, db)
	t.ok(errors.Join(backup.Close(), db.Close()))
	require.NotContains(t, printed+log.String(), string(firstKey))

	archive.WriteString("the rest of a stream")
	t.ok(kv.Restore(ctx, &archive, t.in("unpacked"), withFirst))
	require.Equal(t, "the rest of a stream", archive.String())
	t.ok(kvbackup.Restore(ctx, t.in("repo"), time.Time{}, t.in("restored"), withFirst))
	t.ok(kv.Repair(ctx, t.in("data"), t.in("repaired"), nil, withFirst))
	for _, name := range []string{"data", "archive", "repo", "unpacked", "restored", "repaired"} {
		require.Equal(t, filledKeys-1, t.count(name, withFirst), name)
	}
	for name, data := range t.files() {
		check(name, []byte(name+data))
	}
}

func TestWrongKeyChangesNothing(test *testing.T) {
	for what, opts := range map[string][]kv.OpenOption{"no key": nil, "another key": {kv.Encrypt(secondKey)}} {
		t := newEncryptionTest(test)
		ctx := t.Context()
		t.fill(withFirst)
		running, b := t.open("data", withFirst)
		t.ok(b.PutString(ctx, "k", "v"))
		t.ok(os.CopyFS(t.in("crashed"), os.DirFS(t.in("data"))))
		t.ok(running.Close())
		other, _ := t.open("other", opts...)
		before := t.files()
		for call, err := range map[string]error{
			"Open after a crash": errorOf(kv.Open(t.in("crashed"), opts...)),
			"Open":               errorOf(kv.Open(t.in("data"), opts...)),
			"OpenReadOnly":       errorOf(kv.OpenReadOnly(t.in("data"), opts...)),
			"Live":               errorOf(kv.OpenReadOnly(t.in("data"), append(opts, kv.Live())...)),
			"Verify":             errorOf(kv.Verify(ctx, t.in("data"), nil, opts...)),
			"Repair":             errorOf(kv.Repair(ctx, t.in("data"), t.in("new"), nil, opts...)),
			"Restore":            kv.Restore(ctx, strings.NewReader(before[t.in("archive")]), t.in("new"), opts...),
			"kvbackup.Restore":   errorOf(kvbackup.Restore(ctx, t.in("repo"), time.Time{}, t.in("new"), opts...)),
			"kvbackup.Start":     errorOf(kvbackup.Start(other, t.in("repo"), keptForADay)),
			"open the archive":   errorOf(kvbackup.Open(ctx, t.in("archive"), time.Time{}, opts...)),
		} {
			require.ErrorIs(t, err, kv.ErrEncryptionKey, "%s with %s", call, what)
			require.NotErrorIs(t, err, kv.ErrCorrupt)
			require.NotContains(t, err.Error(), "kv repair")
		}
		require.Equal(t, before, t.files())
		t.ok(other.Close())
	}
}

func TestKeyMustHaveRandomBytes(t *testing.T) {
	for _, key := range [][]byte{nil, {}, []byte("password"), make([]byte, 32), []byte(hex.EncodeToString(firstKey))} {
		for _, option := range []kv.OpenOption{kv.Encrypt(key), kv.Encrypt(firstKey, key)} {
			dir := filepath.Join(t.TempDir(), "new")
			require.ErrorIs(t, errorOf(kv.Open(dir, option)), kv.ErrInvalidOption)
			require.NoDirExists(t, dir)
		}
	}
}

func TestPlainDirectoryIsConvertedAndPlainBackupsAreRejected(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill()
	before := t.files()
	err := errorOf(kv.Open(t.in("data"), withFirst))
	require.ErrorIs(t, err, kv.ErrEncryptionKey)
	require.ErrorContains(t, err, "kv repair <new-directory> --dir")
	for _, name := range []string{"data", "archive", "repo"} {
		require.ErrorIs(t, errorOf(kvbackup.Open(t.Context(), t.in(name), time.Time{}, withFirst)), kv.ErrEncryptionKey, name)
	}
	require.ErrorIs(t, errorOf(kv.Repair(t.Context(), t.in("data"), t.in("repo"), nil, withFirst)), fs.ErrExist)
	require.Equal(t, before, t.files())

	t.ok(kv.Repair(t.Context(), t.in("data"), t.in("converted"), nil, withFirst))
	db, b := t.open("converted", withFirst)
	e, err := b.Get(t.Context(), hush+"41")
	t.ok(err)
	require.EqualValues(t, 42, e.Revision)
	require.ErrorIs(t, errorOf(kvbackup.Start(db, t.in("repo"), keptForADay)), kv.ErrEncryptionKey)
	t.ok(db.Close())
}

func TestPlainArchiveWithAnyFirstBucketIsNotCorrupt(test *testing.T) {
	for _, n := range []int{0, 89, 90, 200} {
		t := newEncryptionTest(test)
		db, err := kv.Open(t.in("data"), kv.SyncNever())
		t.ok(err)
		if n > 0 {
			t.ok(db.CreateBucket(t.Context(), kv.Config{Bucket: strings.Repeat("b", n)}))
		}
		var archive bytes.Buffer
		t.ok(errors.Join(db.Backup(t.Context(), &archive), db.Close()))
		err = kv.Restore(t.Context(), &archive, t.in("new"), withFirst)
		require.ErrorIs(t, err, kv.ErrEncryptionKey, "a name of %d bytes", n)
		require.ErrorContains(t, err, "is not encrypted")
	}
}

func TestChangeOfKeyRewritesNoData(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	t.change(t.glob("data/*.key")[0], func(data []byte) { data[len(data)-1] ^= 1 }) // it still holds the key
	before := t.files()
	db, _ := t.open("data", kv.Encrypt(secondKey, firstKey))
	t.save(db)
	after := t.files()
	for name, data := range before {
		switch filepath.Ext(name) {
		case ".seg", ".point":
			require.Equal(t, data, after[name], name)
		case ".key":
			require.NoFileExists(t, name)
		}
	}
	for _, name := range []string{"data", "repo"} {
		require.Equal(t, filledKeys, t.count(name, kv.Encrypt(secondKey)))
		require.ErrorIs(t, errorOf(kvbackup.Open(t.Context(), t.in(name), time.Time{}, withFirst)), kv.ErrEncryptionKey)
	}
	require.Equal(t, filledKeys, t.count("archive", kv.Encrypt(secondKey, firstKey)))
}

func TestChangeOfKeySurvivesAPowerCut(t *testing.T) {
	open := func(disk *crashfs.FS, key kv.OpenOption) error {
		db, err := kv.Open("db", kv.FileSystem(disk), key)
		if err != nil {
			return err
		}
		return errors.Join(errorOf(db.EnsureBucket(t.Context(), kv.Config{Bucket: "app"})), db.Close())
	}
	disk := crashfs.New()
	require.NoError(t, open(disk, withFirst))
	both := kv.Encrypt(secondKey, firstKey)
	for n, isCut := 1, true; isCut; n += testsize.Scale(5, 1, 1) {
		run := disk.Strict()
		run.StopAt(n)
		isCut = open(run, both) != nil || run.Calls() >= n
		for _, image := range []*crashfs.FS{run.Strict(), run.Everything()} {
			require.NoError(t, open(image, both), "call %d", n)
			require.NoError(t, open(image.Strict(), kv.Encrypt(secondKey)), "call %d", n)
			require.ErrorIs(t, open(image.Strict(), withFirst), kv.ErrEncryptionKey, "call %d", n)
		}
	}
}

func TestDamagedKeyFileIsReportedAndReplaced(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	flip := func(name string) { t.change(name, func(data []byte) { data[40] ^= 1 }) }
	remove := func(name string) { t.ok(os.Remove(name)) }
	verify := func() []filestore.Damage {
		report, err := kv.Verify(t.Context(), t.in("data"), nil, withFirst)
		t.ok(err)
		return report.Damage
	}
	for _, name := range t.glob("data/*.key") {
		for _, damage := range []func(string){flip, remove} {
			damage(name)
			require.Len(t, verify(), 1)
			require.Equal(t, filepath.Base(name), filepath.Base(verify()[0].File))
			require.Equal(t, filledKeys, t.count("data", withFirst))
			db, _ := t.open("data", withFirst)
			t.ok(db.Close())
			require.Empty(t, verify())
		}
	}
	for _, name := range t.glob("data/*.key") {
		flip(name)
	}
	err := errorOf(kv.Open(t.in("data"), withFirst))
	require.ErrorIs(t, err, kv.ErrCorrupt)
	require.NotErrorIs(t, err, kv.ErrEncryptionKey)
}

func TestDataKeyServesOnlyItsKindOfFile(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	before := t.files()
	dirKey, repoKey := t.glob("data/*.key")[0], t.glob("repo/*.key")[0]

	db, _ := t.open("data", withFirst)
	for call, err := range map[string]error{
		"Open":           errorOf(kv.Open(t.in("repo"), withFirst)),
		"OpenReadOnly":   errorOf(kv.OpenReadOnly(t.in("repo"), withFirst)),
		"kvbackup.Start": errorOf(kvbackup.Start(db, t.in("data"), keptForADay)),
	} {
		require.Error(t, err, call)
		require.NotErrorIs(t, err, kv.ErrEncryptionKey, call)
		require.NotErrorIs(t, err, kv.ErrCorrupt, call)
	}

	const plantedName = "0000000000000000-0000000000000000.key" // the first key of a ring encrypts new files
	t.ok(os.WriteFile(t.in("repo/"+plantedName), []byte(before[dirKey]), 0o600))
	t.ok(os.WriteFile(t.in("data/"+plantedName), []byte(before[repoKey]), 0o600))
	t.ok(db.Close())
	db, b := t.open("data", withFirst)
	t.ok(b.PutString(t.Context(), "new", "v"))
	t.save(db)
	for _, name := range []string{"data", "repo"} {
		t.ok(os.Remove(t.in(name + "/" + plantedName)))
		require.Len(t, t.glob(name+"/*.key"), 2)
		require.Equal(t, filledKeys+1, t.count(name, withFirst))
	}

	t.change(t.in("archive"), func(data []byte) { copy(data, before[dirKey]) })
	err := errorOf(kvbackup.Open(t.Context(), t.in("archive"), time.Time{}, withFirst))
	require.ErrorIs(t, err, kv.ErrCorrupt)
	require.ErrorContains(t, err, "expected the key of the archive")
}

func TestRunningBackupReplacesLostKeyFiles(test *testing.T) {
	synctest.Test(test, func(test *testing.T) {
		t := newEncryptionTest(test)
		db, b := t.open("data", withFirst)
		backup, err := kvbackup.Start(db, t.in("repo"), keptForADay)
		t.ok(err)
		t.ok(backup.Save(t.Context()))
		for _, name := range t.glob("repo/*.key") {
			t.ok(os.Remove(name))
		}
		time.Sleep(2 * time.Minute)
		t.ok(b.PutString(t.Context(), "k", "v"))
		t.ok(errors.Join(backup.Close(), db.Close()))
		require.Equal(t, 1, t.count("repo", withFirst))
	})
}

func TestRepositoryThatReturnsStaysEncrypted(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	t.ok(os.Rename(t.in("repo"), t.in("unmounted")))
	db, b := t.open("data", withFirst)
	backup, err := kvbackup.Start(db, t.in("repo"), keptForADay)
	t.ok(err)
	t.ok(os.Rename(t.in("unmounted"), t.in("repo")))
	t.ok(b.PutString(t.Context(), hush, hush))
	t.ok(errors.Join(backup.Close(), db.Close()))
	require.Equal(t, filledKeys+1, t.count("repo", withFirst))
}

func TestDamagedHeaderOfAnEncryptedFileLosesNothing(test *testing.T) {
	flip := func(at int) func([]byte) { return func(data []byte) { data[at] ^= 1 } }
	for name, c := range map[string]struct {
		pattern string
		damage  func([]byte)
	}{
		"magic":              {"data/*/*.seg", flip(3)},
		"salt":               {"data/*/*.seg", flip(20)},
		"ID of the data key": {"data/*/*.seg", flip(52)},
		"spare label":        {"data/*/*.seg", flip(4100)},
		"first block":        {"data/*/*.seg", func(data []byte) { clear(data[:4096]) }},
		"manifest":           {"data/*/MANIFEST", flip(20)},
		"lock file":          {"data/REVKV", flip(10)},
	} {
		test.Run(name, func(test *testing.T) {
			t := newEncryptionTest(test)
			t.fill(withFirst)
			t.change(t.glob(c.pattern)[0], c.damage)
			report, err := kv.Verify(t.Context(), t.in("data"), nil, withFirst)
			t.ok(err)
			require.ErrorIs(t, report.Err(), kv.ErrCorrupt)
			t.ok(kv.Repair(t.Context(), t.in("data"), t.in("repaired"), nil, withFirst))
			require.Equal(t, filledKeys, t.count("repaired", withFirst))
		})
	}
}

// A badBlockFS cannot read one block of each file that has a suffix.
type badBlockFS struct {
	vfs.OS
	suffix string
	block  int64
}

type badBlockFile struct {
	vfs.File
	from int64
}

func (b badBlockFS) Open(name string) (vfs.File, error) {
	f, err := b.OS.Open(name)
	if err != nil || !strings.HasSuffix(name, b.suffix) {
		return f, err
	}
	return badBlockFile{f, b.block * 4096}, nil
}

func (f badBlockFile) ReadAt(p []byte, off int64) (int, error) {
	if off < f.from+4096 && off+int64(len(p)) > f.from {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, off)
}

func TestUnreadableBlockOfAnEncryptedFileLosesOnlyItsRecords(test *testing.T) {
	const mostInABlock = 6 // of the values of fill
	for fsys, lost := range map[badBlockFS]int{
		{suffix: "MANIFEST"}: 0, {suffix: ".seg"}: 0, {suffix: ".seg", block: 5}: mostInABlock,
	} {
		t := newEncryptionTest(test)
		t.fill(withFirst)
		opts := filestore.ToolOptions{FS: fsys, Keys: crypt.NewKeys(firstKey)}
		report, err := filestore.Repair(t.Context(), t.in("data"), t.in("repaired"), opts)
		t.ok(err)
		require.NotEmpty(t, report.Damage)
		require.GreaterOrEqual(t, report.Buckets[0].Revisions, filledKeys-lost, "%+v", fsys)
	}
}

// The files in testdata/encrypted are from the first release with encryption, and never change.
func TestStoredEncryptedFilesOpen(test *testing.T) {
	t := newEncryptionTest(test)
	t.ok(os.CopyFS(t.root, os.DirFS("testdata/encrypted")))
	for _, name := range []string{"data", "archive", "repo"} {
		require.Equal(t, 2, t.count(name, withFirst), name)
	}
}

func TestFullDiskCanBeFreedWithAKey(t *testing.T) {
	for _, isCopyOnWrite := range []bool{false, true} {
		for _, policy := range []kv.OpenOption{kv.SyncAlways(), kv.SyncNever()} {
			for _, keys := range []int{20, 150, 350, 700} {
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					db, err := kv.Open("db", kv.FileSystem(disk), policy, withFirst)
					require.NoError(t, err)
					defer db.Close()
					b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "app"})
					require.NoError(t, err)
					put := func(i int) error { return errorOf(b.Put(t.Context(), fmt.Sprint(i), make([]byte, 100))) }
					for i := range keys {
						require.NoError(t, put(i))
					}
					synctest.Wait()
					var used int64
					for _, f := range disk.Files() {
						used += f.Size
					}
					disk.SetCapacity(used)
					if isCopyOnWrite {
						disk.SetCopyOnWrite(1, 0)
					}
					for i, rejected := keys, 0; rejected < 20; i++ {
						if err := put(i); err != nil {
							require.ErrorIs(t, err, kv.ErrNotWritten)
							rejected++
						}
					}
					for i := range keys {
						require.NoError(t, errorOf(b.Delete(t.Context(), fmt.Sprint(i))), "%d keys, copy on write: %v", keys, isCopyOnWrite)
					}
					disk.SetCapacity(-1)
					require.NoError(t, put(0))
				})
			}
		}
	}
}

func TestVerifyRejectsAPlainDirectoryWithAKey(t *testing.T) {
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	require.NoError(t, db.Close())
	_, err = kv.Verify(t.Context(), dir, nil, withFirst)
	require.ErrorIs(t, err, kv.ErrEncryptionKey)
}
