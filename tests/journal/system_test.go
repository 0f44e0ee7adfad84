package journal

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The tests of this file use real files.

// save copies a disk to a temporary directory, and returns that.
func save(t *testing.T, disk *crashfs.FS) string {
	root := t.TempDir()
	for _, f := range disk.Files() {
		data, err := disk.ReadFile(f.Name)
		require.NoError(t, err)
		path := filepath.Join(root, f.Name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, data, 0o600))
	}
	return root
}

// A slowFS makes the fsyncs of the writers overlap on any disk. It can also run out of descriptors.
type slowFS struct {
	vfs.OS
	exhausted    *atomic.Bool // segments cannot be reopened, and the journal fails
	journalSyncs *atomic.Int64
}

func newSlowFS() slowFS { return slowFS{exhausted: new(atomic.Bool), journalSyncs: new(atomic.Int64)} }

type systemFile interface {
	vfs.Mapper
	vfs.Allocator
	vfs.Parker
}

type slowFile struct {
	systemFile
	fsys      slowFS
	isJournal bool
}

func (s slowFS) Create(name string) (vfs.File, error) {
	f, err := s.OS.Create(name)
	if err != nil {
		return nil, err
	}
	return &slowFile{f.(systemFile), s, strings.Contains(filepath.Base(name), "JOURNAL")}, nil
}

func (f *slowFile) Sync() error {
	time.Sleep(fsync)
	if f.isJournal {
		f.fsys.journalSyncs.Add(1)
	}
	return nil // these tests cut no power
}

func (f *slowFile) WriteAt(p []byte, off int64) (int, error) {
	if f.isJournal && f.fsys.exhausted.Load() {
		return 0, os.ErrPermission
	}
	return f.systemFile.WriteAt(p, off)
}

func (f *slowFile) Hold() error {
	if f.fsys.exhausted.Load() {
		return vfs.ErrUnopened
	}
	return f.systemFile.Hold()
}

func startOn(t *testing.T, fsys slowFS, path string) *service {
	db, err := kv.Open(path, kv.FileSystem(fsys))
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() }) // some tests remove the directory
	s := &service{t: t, db: db}
	for i := range s.buckets {
		s.buckets[i], err = db.CreateBucket(t.Context(), kv.Config{Bucket: strconv.Itoa(i)})
		require.NoError(t, err)
	}
	for fsys.journalSyncs.Load() < 10 {
		require.NoError(t, s.write(10, 0))
	}
	return s
}

func (s *service) checkReader(path string, opts ...kv.OpenOption) {
	db, err := kv.OpenReadOnly(path, opts...)
	require.NoError(s.t, err)
	defer db.Close()
	_, err = crash{writes: s.writes}.check(db)
	require.NoError(s.t, err)
}

func TestLiveReaderSeesSharedWritesAtOnce(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	s := startOn(t, newSlowFS(), path)
	live, err := kv.OpenReadOnly(path, kv.Live())
	require.NoError(t, err)
	defer live.Close()
	var writers sync.WaitGroup
	for i := range buckets {
		b, err := live.Bucket(t.Context(), strconv.Itoa(i))
		require.NoError(t, err)
		writers.Go(func() {
			for range 30 {
				assert.NoError(t, s.put(i))
				e, err := b.Get(t.Context(), "last")
				assert.NoError(t, err)
				assert.Equal(t, valueOf(i, len(s.writes[i])-1), e.Value)
			}
		})
	}
	writers.Wait()
}

// A frame that was written through the mapping cannot be truncated without a descriptor.
func TestLackOfDescriptorsAfterAFailureOfTheJournal(t *testing.T) {
	t.Parallel()
	fsys, path := newSlowFS(), t.TempDir()
	s := startOn(t, fsys, path)
	var writing sync.WaitGroup
	var err error
	writing.Go(func() {
		for err == nil {
			err = s.write(50, 0)
		}
	})
	for before := fsys.journalSyncs.Load(); fsys.journalSyncs.Load() < before+5; {
		time.Sleep(fsync)
	}
	fsys.exhausted.Store(true)
	writing.Wait()
	require.ErrorIs(t, err, kv.ErrNotWritten)
	require.NotErrorIs(t, err, kv.ErrReadOnly)
	s.checkReader(path)
	fsys.exhausted.Store(false)
	require.NoError(t, s.write(3, 0))
	require.NoError(t, s.db.Close())
	s.checkReader(path)
}

func TestSharedWritesNoticeALostDirectory(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), dir)
	s := startOn(t, newSlowFS(), path)
	if err := os.Rename(path, path+".moved"); err != nil {
		t.Skip("this system keeps a directory with open files in place: ", err)
	}
	var writers sync.WaitGroup
	for i := range buckets {
		writers.Go(func() { assert.ErrorIs(t, s.put(i), kv.ErrDirectoryLost) })
	}
	writers.Wait()
}

// The independent reader follows the documented format.
func TestDocumentedFormat(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("python3 is not installed")
	}
	c := powerCut(t)
	output, err := exec.Command(python, "../../store/filestore/testdata/reader.py", filepath.Join(save(t, c.disk), dir)).Output()
	require.NoError(t, err)
	db := kv.New()
	const first = `{"format"`
	for _, export := range strings.Split(strings.TrimSpace(string(output)), first)[1:] {
		_, err := db.Import(t.Context(), strings.NewReader(first+export))
		require.NoError(t, err)
	}
	found, err := c.check(db)
	require.NoError(t, err)
	require.Equal(t, c.mustRead(t, kv.OpenReadOnly), found)
}

// killDir is the environment variable with the directory of TestKilledProcess.
const killDir = "KV_JOURNAL_KILL_DIR"

// Each process continues in the directory of the last, and is killed after some writes.
func TestKill(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	require.NoError(t, err)
	path := t.TempDir()
	var acked [buckets]uint64
	for round := range 4 {
		cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestKilledProcess$")
		cmd.Env = append(os.Environ(), killDir+"="+path)
		output, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		shared := 0
		for lines := bufio.NewScanner(output); lines.Scan(); {
			var bucket int
			var revision uint64
			_, err := fmt.Sscan(lines.Text(), &bucket, &revision)
			require.NoError(t, err, lines.Text())
			acked[bucket] = revision
			if _, err := os.Stat(filepath.Join(path, "JOURNAL")); err == nil {
				if shared++; shared == 100+150*round {
					require.NoError(t, cmd.Process.Kill())
				}
			}
		}
		require.Error(t, cmd.Wait())

		db, err := kv.OpenReadOnly(path)
		require.NoError(t, err)
		for i, revision := range acked {
			b, err := db.Bucket(t.Context(), strconv.Itoa(i))
			require.NoError(t, err)
			status, err := b.Status(t.Context())
			require.NoError(t, err)
			require.GreaterOrEqual(t, uint64(status.Keys), revision, "each revision has a key of its own")
		}
		require.NoError(t, db.Close())
	}
}

// TestKilledProcess is the process that TestKill kills. It prints each acknowledged revision.
func TestKilledProcess(t *testing.T) {
	path := os.Getenv(killDir)
	if path == "" {
		t.Skip("only runs in a process of TestKill")
	}
	db, err := kv.Open(path, kv.FileSystem(newSlowFS()), kv.SegmentSize(64<<10))
	require.NoError(t, err)
	var all []*kv.Bucket
	for i := range buckets {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: strconv.Itoa(i)})
		require.NoError(t, err)
		all = append(all, b)
	}
	var writers sync.WaitGroup
	for i, b := range all {
		writers.Go(func() {
			for n := 0; ; n++ {
				revision, err := b.Put(context.Background(), fmt.Sprint(os.Getpid(), ".", n), valueOf(i, n))
				if !assert.NoError(t, err) {
					return
				}
				fmt.Println(i, revision)
			}
		})
	}
	writers.Wait()
}
