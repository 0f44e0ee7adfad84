package proof

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A sharedFS is the disk of another machine, which can lose power while this one runs.
type sharedFS struct {
	vfs.FS
	now *atomic.Pointer[crashfs.FS]
}

func (s sharedFS) List(dir string) ([]string, error) { return s.now.Load().List(dir) }

func (s sharedFS) Open(name string) (vfs.File, error) {
	f, err := s.now.Load().Open(name)
	if filepath.Base(name) == ".progress" { // it stays open, and the others are replaced
		f = sharedFile{f, s, name}
	}
	return f, err
}

// A sharedFile has what the file has now.
type sharedFile struct {
	vfs.File
	fs   sharedFS
	name string
}

func (f sharedFile) ReadAt(p []byte, off int64) (int, error) {
	now, err := f.fs.now.Load().Open(f.name)
	if err != nil {
		return 0, err
	}
	defer now.Close()
	return now.ReadAt(p, off)
}

func (s sharedFS) Lock(name string) (io.Closer, error) { return s.now.Load().Lock(name) }
func (s sharedFS) Resolve(path string) (string, error) { return s.now.Load().Resolve(path) }

// A mirror keeps the values of a bucket by watching it. When the bucket was set back or deleted, it begins again.
type mirror struct {
	db     *kv.DB
	b      *kv.Bucket
	w      *kv.Watcher
	values map[string]string
	begun  map[string]int // by the reason
}

func (m *mirror) catchUp(ctx context.Context) error {
	for {
		b, err := m.db.Bucket(ctx, kvtest.DefaultBucket) // applies what is new
		if errors.Is(err, kv.ErrBucketNotFound) {
			m.values, m.b = nil, nil
			return nil
		}
		if err != nil {
			return err
		}
		if m.b == nil {
			m.b, m.values = b, map[string]string{}
			if m.w, err = b.Watch(ctx, ">"); err != nil {
				return err
			}
		}
		for {
			e, ok, err := m.w.Poll()
			if errors.Is(err, kv.ErrFutureRevision) || errors.Is(err, kv.ErrBucketDeleted) {
				m.b = nil
				m.begun[map[bool]string{true: "set back", false: "deleted"}[errors.Is(err, kv.ErrFutureRevision)]]++
				break
			}
			if err != nil {
				return err
			}
			if !ok {
				return nil
			}
			if e.Operation == kv.Put {
				m.values[e.Key] = string(e.Value)
			} else {
				delete(m.values, e.Key)
			}
		}
	}
}

// Whatever a power cut on the machine of the writer or a full disk takes back, a mirror that begins again when it is
// told so has what the bucket has.
func TestLiveSetBack(t *testing.T) {
	begun := map[string]int{}
	for i := range *runs/25 + 1 {
		seed := *seed + uint64(i)
		ops := random(seed, 200, Profile{Values: 12 + int(seed%3)*200, Skip: []string{"watch", "read", "stop", "sleep", "purge-deletes", "reopen"}})
		synctest.Test(t, func(t *testing.T) { setBack(t, seed, ops, begun) })
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	t.Log(begun)
}

func setBack(t *testing.T, seed uint64, ops []kvtest.Op, begun map[string]int) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	rng := rand.New(rand.NewPCG(seed, 1))
	policies := rng.IntN(3)
	policy := []kv.OpenOption{kv.SyncAlways(), kv.SyncEvery(1e9), kv.SyncNever()}[policies]
	var disk atomic.Pointer[crashfs.FS]
	disk.Store(crashfs.New())
	open := func() (*kv.DB, error) {
		return kv.Open("db", kv.FileSystem(disk.Load()), kv.SegmentSize(4096), kv.CompactAt(0.2), policy)
	}
	writer, err := kvtest.OpenEngine(open)
	require.NoError(t, err)
	db, err := kv.OpenReadOnly("db", kv.FileSystem(sharedFS{disk.Load(), &disk}), kv.Live())
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	m := &mirror{db: db, begun: begun}
	same := func(when string) {
		t.Helper()
		require.NoError(t, m.catchUp(ctx), when)
		var want map[string]string
		b, err := writer.DB().Bucket(ctx, kvtest.DefaultBucket)
		if !errors.Is(err, kv.ErrBucketNotFound) {
			require.NoError(t, err, when)
			want = map[string]string{}
			for e, err := range b.Entries(ctx, ">") {
				require.NoError(t, err)
				want[e.Key] = string(e.Value)
			}
		}
		require.Equal(t, Contents(writer), Contents(kvtestEngine(db, writer)), when)
		require.Equal(t, want, m.values, when)
	}
	var steps []string
	defer func() {
		if t.Failed() {
			t.Logf("seed %d, policy %d\n%s", seed, policies, strings.Join(steps[max(0, len(steps)-15):], "\n"))
		}
	}()
	failed := false // an append, which a power cut can bring back
	older := disk.Load().Everything()
	for _, op := range ops {
		patient(&op)
		op.TTL, op.MarkerTTL = 0, 0
		for i := range op.Batch {
			op.Batch[i].TTL = 0
		}
		time.Sleep(time.Microsecond) // buckets and revisions differ in their time
		kind := rng.IntN(30)
		steps = append(steps, fmt.Sprint(kind, " ", op))
		switch kind {
		case 0, 3: // a power cut, or an older copy of the directory takes its place
			writer.Do(op)
			if rng.IntN(2) == 0 {
				require.NoError(t, m.catchUp(ctx))
			}
			old, cut := writer.DB(), disk.Load().Mix(rng)
			if kind == 3 {
				cut = older.Everything()
			}
			disk.Store(cut)
			writer, err = kvtest.OpenEngine(open)
			require.NoError(t, err)
			_ = old.Close()         // it writes to the old disk
			time.Sleep(time.Second) // a machine takes longer to start
			if before := begun["set back"]; policies == 0 && !failed && kind == 0 {
				require.NoError(t, m.catchUp(ctx))
				require.Equal(t, before, begun["set back"], "nothing was lost")
			}
		case 1: // a write that is complete, and cannot be made durable
			d, inside := disk.Load(), false
			d.Before(func(c crashfs.Call) {
				if c.Kind == crashfs.Sync && strings.HasSuffix(c.Name, ".seg") && !inside {
					inside = true
					_ = m.catchUp(ctx)
					d.Fail(c.N, syscall.ENOSPC)
				}
			})
			writer.Do(op)
			d.Before(nil)
			failed = true
			if strings.Contains(writer.Do(kvtest.Op{Do: "create-or-update-bucket", Bucket: "writable"}), "error") {
				_ = writer.DB().Close()
				writer, err = kvtest.OpenEngine(open)
				require.NoError(t, err)
			}
		case 2:
			older = disk.Load().Everything()
			require.NoError(t, writer.DB().Close())
			writer, err = kvtest.OpenEngine(open)
			require.NoError(t, err)
		default:
			writer.Do(op)
		}
		if rng.IntN(3) > 0 {
			same(op.String())
		}
	}
	same("at the end")
	require.NoError(t, writer.DB().Close())
}

func kvtestEngine(db *kv.DB, like *kvtest.Engine) *kvtest.Engine {
	p := kvtest.NewEngine(db)
	p.Start = like.Start
	return p
}

// A live reader never sees a write that fails, while that is in progress or afterwards.
func TestLiveHidesFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := context.Background(), crashfs.New()
		writer, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer writer.Close()
		b, err := writer.CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		_, err = b.PutString(ctx, "a", "1")
		require.NoError(t, err)
		db, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
		require.NoError(t, err)
		defer db.Close()
		live, err := db.Bucket(ctx, "B")
		require.NoError(t, err)
		value := func() string {
			e, err := live.Get(ctx, "a")
			require.NoError(t, err)
			again, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
			require.NoError(t, err)
			defer again.Close()
			other, err := again.Bucket(ctx, "B")
			require.NoError(t, err)
			o, err := other.Get(ctx, "a")
			require.NoError(t, err)
			require.Equal(t, e, o, "a reader that has just come")
			return string(e.Value)
		}
		inside, syncs := false, 0
		disk.Before(func(c crashfs.Call) {
			if c.Kind != crashfs.Sync || inside {
				return
			}
			inside = true
			require.Equal(t, "1", value())
			inside = false
			if syncs++; syncs != 2 { // the second one makes durable that the write was removed
				disk.Fail(c.N, syscall.ENOSPC)
			}
		})
		_, err = b.PutString(ctx, "a", "2")
		require.ErrorIs(t, err, kv.ErrNotWritten)
		disk.Before(nil)
		require.NotZero(t, syncs)
		require.Equal(t, "1", value())
		_, err = b.PutString(ctx, "a", "3")
		require.NoError(t, err)
		require.Equal(t, "3", value())
	})
}

// After a power cut the position of the writer can be older than the frames, which are synced. A reader that comes before the next
// writer sees all of them.
func TestLiveAfterPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := context.Background(), crashfs.New()
		writer, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer writer.Close()
		b, err := writer.CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		var old []byte
		for i := range 3 {
			_, err = b.PutString(ctx, "a", fmt.Sprint(i))
			require.NoError(t, err)
			if i == 0 {
				old, err = disk.ReadFile("db/.progress")
				require.NoError(t, err)
			}
		}
		cut := disk.Everything()
		require.NoError(t, cut.WriteFile("db/.progress", old))
		db, err := kv.OpenReadOnly("db", kv.FileSystem(cut), kv.Live())
		require.NoError(t, err)
		defer db.Close()
		live, err := db.Bucket(ctx, "B")
		require.NoError(t, err)
		e, err := live.Get(ctx, "a")
		require.NoError(t, err)
		require.Equal(t, "2", string(e.Value))
	})
}

// A position that is attached never claims more than the log has: if the log cannot be synced, the old one remains.
func TestAttachSyncsTheLogFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := context.Background(), crashfs.New()
		db, b := writeOnce(t, disk, kv.SyncNever())
		defer db.Close()
		require.NoError(t, b.Attach(ctx, "position", []byte("1")))
		_, err := b.PutString(ctx, "a", "2")
		require.NoError(t, err)
		disk.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.Sync && strings.HasSuffix(c.Name, ".seg") {
				disk.Fail(c.N, syscall.ENOSPC)
			}
		})
		require.ErrorIs(t, b.Attach(ctx, "position", []byte("2")), syscall.ENOSPC)

		cut, err := kv.Open("db", kv.FileSystem(disk.Strict()))
		require.NoError(t, err)
		defer cut.Close()
		b, err = cut.Bucket(ctx, "B")
		require.NoError(t, err)
		position, err := b.Attachment(ctx, "position")
		require.NoError(t, err)
		require.Equal(t, "1", string(position))
		require.Equal(t, "1", valueOfA(t, b))
	})
}

// writeOnce opens the directory db, and puts 1 to the key a of bucket B.
func writeOnce(t *testing.T, disk vfs.FS, opts ...kv.OpenOption) (*kv.DB, *kv.Bucket) {
	db, err := kv.Open("db", append(opts, kv.FileSystem(disk))...)
	require.NoError(t, err)
	b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "a", "1")
	require.NoError(t, err)
	return db, b
}

func valueOfA(t *testing.T, b *kv.Bucket) string {
	e, err := b.Get(t.Context(), "a")
	require.NoError(t, err)
	return string(e.Value)
}

// readLive opens a bucket of the directory db for live reading.
func readLive(t *testing.T, disk vfs.FS, bucket string) (*kv.Bucket, error) {
	db, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db.Bucket(t.Context(), bucket)
}

// Damage to the active segment is an error, as for other readers, and not the end of the log.
func TestLiveReportsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, b := writeOnce(t, disk)
		defer db.Close()
		for _, value := range []string{"damaged", "3"} {
			_, err := b.PutString(t.Context(), "a", value)
			require.NoError(t, err)
		}
		const segment = "db/1-b/00000001.seg"
		damaged := disk.Everything()
		data, err := damaged.ReadFile(segment)
		require.NoError(t, err)
		require.NoError(t, damaged.WriteFile(segment, []byte(strings.Replace(string(data), "damaged", "dAmaged", 1))))
		_, err = readLive(t, damaged, "B")
		require.ErrorIs(t, err, kv.ErrCorrupt)
	})
}

// A restored directory has no progress file, nor has one of an earlier release. Its reader misses nothing of the first writer.
func TestLiveBeforeTheProgressFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, _ := writeOnce(t, disk)
		require.NoError(t, db.Close())
		require.NoError(t, disk.Remove("db/.progress"))
		live, err := readLive(t, disk, "B")
		require.NoError(t, err)
		db, b := writeOnce(t, disk, kv.SegmentSize(4096))
		defer db.Close()
		for i := range 100 {
			_, err := b.PutString(t.Context(), "a", fmt.Sprint(i))
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i), valueOfA(t, live))
		}
	})
}

// A watcher does not wait while the changes of another bucket are read.
func TestLiveBesideSlowBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		db, slow := writeOnce(t, disk)
		defer db.Close()
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "C"})
		require.NoError(t, err)
		reader, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
		require.NoError(t, err)
		defer reader.Close()
		_, err = reader.Bucket(ctx, "B")
		require.NoError(t, err)
		live, err := reader.Bucket(ctx, "C")
		require.NoError(t, err)
		w, err := live.Watch(ctx, ">", kv.UpdatesOnly())
		require.NoError(t, err)

		_, err = slow.PutString(ctx, "a", "2")
		require.NoError(t, err)
		resume := make(chan bool)
		defer close(resume)
		disk.Before(func(c crashfs.Call) {
			if strings.Contains(c.Name, "1-b") {
				<-resume
			}
		})
		for range 3 {
			_, err = b.PutString(ctx, "a", "1")
			require.NoError(t, err)
			time.Sleep(11 * time.Millisecond)
			_, ok, err := w.Poll()
			require.NoError(t, err)
			require.True(t, ok)
		}
	})
}

// A readOnlyMount is the file system of a reader that cannot open files for writing, and so cannot lock them.
type readOnlyMount struct{ vfs.OS }

func (readOnlyMount) Lock(string) (io.Closer, error) { return nil, syscall.EROFS }

// A syncWatcher calls a function before each sync of a file.
type syncWatcher struct {
	vfs.OS
	before func()
}

func (w *syncWatcher) Create(name string) (vfs.File, error) {
	f, err := w.OS.Create(name)
	return watchedFile{f, w}, err
}

type watchedFile struct {
	vfs.File
	*syncWatcher
}

func (f watchedFile) Sync() error {
	if f.before != nil {
		f.before()
	}
	return f.File.Sync()
}

// A reader without the right to write does not see a write in progress either.
func TestLiveOnReadOnlyMount(t *testing.T) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		var disk syncWatcher
		db, b := writeOnce(t, &disk)
		defer db.Close()
		synctest.Wait()
		var during string
		disk.before = func() {
			live, err := readLive(t, readOnlyMount{}, "B")
			require.NoError(t, err)
			during = valueOfA(t, live)
		}
		_, err := b.PutString(t.Context(), "a", "2")
		disk.before = nil
		require.NoError(t, err)
		require.Equal(t, "1", during)
	})
}
