package tests_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A keyModel is a service on a simulated disk, with a repository, whose key keeps changing. An era is
// the time of one key.
type keyModel struct {
	encryptionTest
	rng    *rand.Rand
	disk   *crashfs.FS
	keys   [][]byte // by era; the last one is the present key
	values map[string]string

	dirKeyFiles, repoKeyFiles map[string][]byte // all that have existed, by their names
}

const modelDir = "db"

func eraMark(era int) string { return fmt.Sprintf("<written in era %d>", era) }

func (m *keyModel) era() int { return len(m.keys) - 1 }

// shuffled returns the option with all keys in any order.
func (m *keyModel) shuffled() kv.OpenOption {
	keys := slices.Clone(m.keys)
	m.rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return kv.Encrypt(keys[0], keys[1:]...)
}

func (m *keyModel) presentOnly() kv.OpenOption { return kv.Encrypt(m.keys[m.era()]) }

func (m *keyModel) start(keys kv.OpenOption) *kv.DB {
	m.Helper()
	db, err := kv.Open(modelDir, kv.FileSystem(m.disk), keys)
	m.ok(err)
	return db
}

// serve writes with a continuous backup, and closes the database.
func (m *keyModel) serve(db *kv.DB, compacts bool) {
	ctx := m.Context()
	backup, err := kvbackup.Start(db, m.in("repo"), keptForADay)
	m.ok(err)
	b, err := db.EnsureBucket(ctx, kv.Config{Bucket: "app"})
	m.ok(err)
	key := fmt.Sprint("k", m.rng.IntN(20))
	m.values[key] = eraMark(m.era())
	m.ok(b.PutString(ctx, key, m.values[key]))
	m.ok(b.Attach(ctx, key, []byte(m.values[key])))
	if compacts {
		m.ok(b.Compact(ctx))
	}
	var archive bytes.Buffer
	m.ok(errors.Join(db.Backup(ctx, &archive), backup.Close(), db.Close()))
	m.ok(os.WriteFile(m.in("archive"), archive.Bytes(), 0o600))
}

// change begins an era, and returns the database that has got its key.
func (m *keyModel) change() *kv.DB {
	previous := slices.Clone(m.keys)
	m.keys = append(m.keys, fmt.Appendf(nil, "the key of era %17d", len(m.keys)))
	keys := kv.Encrypt(m.keys[m.era()], previous...)
	switch m.rng.IntN(4) {
	case 0: // the power fails, or the process is killed
		m.disk.StopAt(m.disk.Calls() + 1 + m.rng.IntN(70))
		if db, err := kv.Open(modelDir, kv.FileSystem(m.disk), keys); err == nil {
			_ = db.Close() // the power can fail here too
		}
		m.disk = []*crashfs.FS{m.disk.Strict(), m.disk.Mix(m.rng), m.disk.Everything()}[m.rng.IntN(3)]
	case 1: // the disk is full, and even the reserve can be spent
		if m.rng.IntN(2) == 0 {
			_ = m.disk.Remove(modelDir + "/.reserve") // a restored directory has none
		}
		fillDisk(m.disk)
		defer m.disk.SetCapacity(-1)
	}
	return m.start(keys)
}

func fillDisk(disk *crashfs.FS) {
	var used int64
	for _, f := range disk.Files() {
		used += f.Size
	}
	disk.SetCapacity(used)
}

// keyFilesOf adds the key files of a directory to all.
func (m *keyModel) keyFilesOf(fsys vfs.FS, dir string, all map[string][]byte) {
	names, err := crypt.KeyFiles(fsys, dir)
	m.ok(err)
	require.Len(m, names, 2)
	for _, name := range names {
		all[name] = contentsOf(fsys, filepath.Join(dir, name))
	}
}

// contentsOf returns what can be read of a file.
func contentsOf(fsys vfs.FS, name string) []byte {
	f, err := fsys.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	data, _ := io.ReadAll(io.NewSectionReader(f, 0, 1<<30))
	return data
}

// readable returns what some keys can decrypt of the directory and of the repository, with all key
// files that have ever existed. Those stay in the repository, as after a download.
func (m *keyModel) readable(secrets [][]byte) (ofDir, ofRepo string) {
	keys, image := crypt.NewKeys(secrets[0], secrets[1:]...), m.disk.Everything()
	for name, data := range m.dirKeyFiles {
		m.ok(image.WriteFile(filepath.Join(modelDir, name), data))
	}
	fsys, err := crypt.Dir(image, modelDir, keys, crypt.Reading)
	m.ok(err)
	for _, f := range image.Files() {
		if !crypt.IsKeyFile(filepath.Base(f.Name)) {
			ofDir += string(contentsOf(fsys, f.Name))
		}
	}
	for name, data := range m.repoKeyFiles {
		m.ok(os.WriteFile(m.in("repo/"+name), data, 0o600))
	}
	fsys, err = crypt.Repository(vfs.OS{}, m.in("repo"), keys, true)
	m.ok(err)
	for _, name := range m.glob("repo/*/*.point") {
		ofRepo += string(contentsOf(fsys, name))
	}
	return ofDir, ofRepo
}

func (m *keyModel) check(isCompacted bool) {
	m.keyFilesOf(m.disk, modelDir, m.dirKeyFiles)
	m.keyFilesOf(vfs.OS{}, m.in("repo"), m.repoKeyFiles)
	for _, path := range []string{modelDir, m.in("repo"), m.in("archive")} {
		db, _, err := kvbackup.Open(m.Context(), path, time.Time{}, m.presentOnly(), kv.FileSystem(m.disk))
		m.ok(err)
		b, err := db.Bucket(m.Context(), "app")
		m.ok(err)
		for key, want := range m.values {
			e, err := b.Get(m.Context(), key)
			m.ok(err)
			require.Equal(m, want, string(e.Value), path)
		}
		m.ok(db.Close())
	}
	report, err := kv.Verify(m.Context(), modelDir, nil, m.presentOnly(), kv.FileSystem(m.disk))
	m.ok(err)
	m.ok(report.Err())

	mark := eraMark(m.era())
	ofDir, ofRepo := m.readable(m.keys[m.era():])
	require.True(m, strings.Contains(ofDir, mark) && strings.Contains(ofRepo, mark), "the search finds what a key opens")
	if m.era() == 0 {
		return
	}
	retired := m.keys[:m.era()]
	ofDir, ofRepo = m.readable(retired)
	require.False(m, strings.Contains(ofDir, mark), "retired keys open later data of the directory")
	require.False(m, strings.Contains(ofRepo, mark), "retired keys open later data of the repository")
	if isCompacted {
		require.False(m, strings.Contains(ofDir, "<written") || strings.Contains(ofDir, `"segments"`),
			"retired keys open a compacted directory")
	}
	err = errorOf(kvbackup.Open(m.Context(), m.in("archive"), time.Time{}, kv.Encrypt(retired[0], retired[1:]...)))
	require.ErrorIs(m, err, kv.ErrEncryptionKey)
}

func (m *keyModel) step() {
	var db *kv.DB
	switch m.rng.IntN(9) {
	case 0:
		m.disk = crashfs.New()
		m.ok(kvbackup.Restore(m.Context(), m.in("repo"), time.Time{}, modelDir, kv.FileSystem(m.disk), m.shuffled()))
	case 1:
		m.ok(kv.Repair(m.Context(), modelDir, "copy", nil, kv.FileSystem(m.disk), m.shuffled()))
		repaired := crashfs.New()
		for _, f := range m.disk.Files() {
			if name, ok := strings.CutPrefix(filepath.ToSlash(f.Name), "copy/"); ok {
				_ = repaired.MakeDir(modelDir) // it may exist
				_ = repaired.MakeDir(filepath.Join(modelDir, filepath.Dir(name)))
				m.ok(repaired.WriteFile(filepath.Join(modelDir, name), contentsOf(m.disk, f.Name)))
			}
		}
		m.disk = repaired.Strict()
	case 2:
		m.disk = crashfs.New()
		archive := bytes.NewReader(contentsOf(vfs.OS{}, m.in("archive")))
		m.ok(kv.Restore(m.Context(), archive, modelDir, kv.FileSystem(m.disk), m.shuffled()))
	case 3, 4, 5, 6:
		db = m.change()
	}
	if db == nil {
		db = m.start(m.shuffled())
	}
	compacts := m.rng.IntN(4) == 0
	m.serve(db, compacts)
	m.check(compacts)
}

func TestRetiredKeysOpenNothingLater(test *testing.T) {
	for seed := range uint64(testsize.Scale(1, 3, 60)) {
		test.Run(fmt.Sprint(seed), func(test *testing.T) {
			m := &keyModel{
				encryptionTest: newEncryptionTest(test), rng: rand.New(rand.NewPCG(seed, 0)), disk: crashfs.New(), keys: [][]byte{firstKey},
				values: map[string]string{}, dirKeyFiles: map[string][]byte{}, repoKeyFiles: map[string][]byte{},
			}
			m.serve(m.start(withFirst), false)
			m.check(false)
			for range 16 {
				m.step()
			}
		})
	}
}

func TestLoggerReportsWhatBecomesOfTheFirstKey(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	logged := func(keys kv.OpenOption) string {
		var log bytes.Buffer
		db, _ := t.open("data", keys, kv.Logger(slog.New(slog.NewTextHandler(&log, nil))))
		t.save(db)
		return log.String()
	}
	require.Empty(t, logged(kv.Encrypt(firstKey, secondKey)), "a key in the second place is not retired")
	require.Equal(t, 2, strings.Count(logged(kv.Encrypt(secondKey, firstKey)), "has changed"), "for the directory and the repository")
	require.Empty(t, logged(kv.Encrypt(secondKey, firstKey)))
	require.Equal(t, 1, strings.Count(logged(kv.Encrypt(firstKey, secondKey)), "is retired"))
}

func TestKeyFilesFromBeforeAChangeAdmitNoWriter(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	before := t.files()
	db, _ := t.open("data", kv.Encrypt(secondKey, firstKey))
	t.save(db)
	for name, data := range before {
		if crypt.IsKeyFile(filepath.Base(name)) {
			t.ok(os.WriteFile(name, []byte(data), 0o600))
		}
	}
	for _, keys := range []kv.OpenOption{withFirst, kv.Encrypt([]byte("a third key, also with 32 bytes."), firstKey)} {
		require.ErrorIs(t, errorOf(kv.Open(t.in("data"), keys)), kv.ErrEncryptionKey)
		other, _ := t.open("other", keys)
		require.ErrorIs(t, errorOf(kvbackup.Start(other, t.in("repo"), keptForADay)), kv.ErrEncryptionKey)
		t.ok(other.Close())
	}
	require.ErrorIs(t, errorOf(kvbackup.Open(t.Context(), t.in("repo"), time.Time{}, withFirst)), kv.ErrEncryptionKey)
}

func TestLiveReaderWithBothKeysFollowsAChange(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	both := kv.Encrypt(secondKey, firstKey)
	live, err := kv.OpenReadOnly(t.in("data"), both, kv.Live())
	t.ok(err)
	defer live.Close()
	followed, err := live.Bucket(t.Context(), "app")
	t.ok(err)
	db, b := t.open("data", both)
	defer db.Close()
	t.ok(b.PutString(t.Context(), "later", "v"))
	t.ok(followed.Get(t.Context(), "later"))
}

func TestBackupOfALiveReaderFollowsAChange(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	live, err := kv.OpenReadOnly(t.in("data"), kv.Encrypt(firstKey, secondKey), kv.Live())
	t.ok(err)
	defer live.Close()
	backup, err := kvbackup.Start(live, t.in("repo"), keptForADay)
	t.ok(err)
	db, b := t.open("data", kv.Encrypt(secondKey, firstKey))
	t.ok(b.PutString(t.Context(), "later", "v"))
	var archive bytes.Buffer
	t.ok(errors.Join(db.Close(), live.Backup(t.Context(), &archive), backup.Close()))
	t.ok(os.WriteFile(t.in("later"), archive.Bytes(), 0o600))
	for _, name := range []string{"repo", "later"} {
		require.ErrorIs(t, errorOf(kvbackup.Open(t.Context(), t.in(name), time.Time{}, withFirst)), kv.ErrEncryptionKey, name)
		saved, _, err := kvbackup.Open(t.Context(), t.in(name), time.Time{}, kv.Encrypt(secondKey))
		t.ok(err)
		b, err := saved.Bucket(t.Context(), "app")
		t.ok(err)
		t.ok(b.Get(t.Context(), "later"))
		t.ok(saved.Close())
	}
}

func TestCopyWithAnotherKeyCanReturnToThatOfItsSource(test *testing.T) {
	t := newEncryptionTest(test)
	t.fill(withFirst)
	db, _ := t.open("data", withFirst)
	var archive bytes.Buffer
	t.ok(db.Backup(t.Context(), &archive))
	t.save(db)
	change := kv.Encrypt(secondKey, firstKey)
	t.ok(kv.Repair(t.Context(), t.in("data"), t.in("repaired"), nil, change))
	t.ok(kvbackup.Restore(t.Context(), t.in("repo"), time.Time{}, t.in("restored"), change))
	t.ok(kv.Restore(t.Context(), &archive, t.in("unpacked"), change))
	for _, name := range []string{"repaired", "restored", "unpacked"} {
		require.ErrorIs(t, errorOf(kv.Open(t.in(name), withFirst)), kv.ErrEncryptionKey, name)
		for _, keys := range []kv.OpenOption{kv.Encrypt(firstKey, secondKey), withFirst} {
			db, _ := t.open(name, keys)
			t.ok(db.Close())
		}
	}
}

func TestFullDiskCanBeFreedDuringAChangeOfTheKey(t *testing.T) {
	for name, limit := range map[string]func(*crashfs.FS){
		"bytes":         fillDisk,
		"copy on write": func(disk *crashfs.FS) { fillDisk(disk); disk.SetCopyOnWrite(1, 0) },
		"files":         func(disk *crashfs.FS) { disk.SetQuota(crashfs.Quota{Files: len(disk.Files()) + 2}) },
	} {
		disk := crashfs.New()
		for i, keys := range []kv.OpenOption{withFirst, kv.Encrypt(secondKey, firstKey), kv.Encrypt(secondKey)} {
			disk = disk.Everything()
			if i == 1 {
				limit(disk)
			}
			db, err := kv.Open("db", kv.FileSystem(disk), keys)
			require.NoError(t, err, name)
			b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "app"})
			require.NoError(t, err, name)
			require.NoError(t, errorOf(b.Purge(t.Context(), "k")), name)
			require.NoError(t, db.Close(), name)
		}
	}
}
