package ondemand_test

import (
	"bytes"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Each fault happens at one in so many of its occasions.
const (
	crashOdds        = 5  // runs
	interruptionOdds = 10 // runs
	failedReadOdds   = 6  // calls with one step
	corruptionOdds   = 6  // runs that were closed
	damageOdds       = 5  // runs
	earlyDamageOdds  = 30 // calls
)

// A directory is in crashfs, or in the real file system, where the files are mapped.
type directory struct {
	disk *crashfs.FS // or nil
	path string
}

func (d directory) isSimulated() bool { return d.disk != nil }

// canCopyWhileOpen is false on Windows, which denies reading the lock file of a writer.
func (d directory) canCopyWhileOpen() bool { return d.isSimulated() || runtime.GOOS != "windows" }

func (d directory) fs() vfs.FS {
	if d.isSimulated() {
		return d.disk
	}
	return struct{ vfs.OS }{} // without notifications, which would keep the bubble busy
}

// remove frees the space of a copy before the end of the life.
func (d directory) remove() {
	if !d.isSimulated() {
		_ = os.RemoveAll(d.path) // TempDir tries again
	}
}

func (l *life) copyOf(d directory) directory {
	synctest.Wait() // for compaction
	if d.isSimulated() {
		return directory{d.disk.Everything(), d.path}
	}
	path := l.t.TempDir()
	require.NoError(l.t, os.CopyFS(path, os.DirFS(d.path)))
	return directory{path: path}
}

func isSegment(name string) bool { return filepath.Ext(name) == ".seg" }

// filesOf returns the sorted paths of some files of the buckets.
func (l *life) filesOf(d directory, matches func(string) bool) (paths []string) {
	buckets, err := d.fs().List(d.path)
	require.NoError(l.t, err)
	for _, bucket := range buckets {
		names, _ := d.fs().List(filepath.Join(d.path, bucket)) // fails for a file
		for _, name := range names {
			if matches(name) {
				paths = append(paths, filepath.Join(d.path, bucket, name))
			}
		}
	}
	slices.Sort(paths)
	return paths
}

func (l *life) readFile(d directory, path string) []byte {
	data, err := fsutil.ReadFile(d.fs(), path, math.MaxInt32)
	require.NoError(l.t, err)
	return data
}

func (l *life) overwrite(d directory, path string, data []byte) {
	require.NoError(l.t, fsutil.WithFile(d.fs().Create, path, func(f vfs.File) error {
		_, err := f.WriteAt(data, 0)
		return err
	}))
}

// crashDuring continues the life with what a kill or a power cut leaves before f. In crashfs, it
// chooses evenly among the changes of files that f makes.
func (r *run) crashDuring(f func()) {
	r.dropFollower()
	disk, image, rng := r.dir.disk, r.copyOf(r.dir), r.fork()
	r.note("  crash")
	r.count("kill", !r.cutsPower)
	r.count("power cut", r.cutsPower)
	var mu sync.Mutex
	changes := 0
	if r.dir.isSimulated() {
		disk.Before(func(c crashfs.Call) {
			mu.Lock()
			defer mu.Unlock()
			if !c.Kind.Changes() {
				return
			}
			changes++
			switch {
			case rng.IntN(changes) > 0:
			case r.cutsPower:
				image.disk = disk.Mix(rng)
			default:
				image.disk = disk.Everything()
			}
		})
		defer disk.Before(nil)
	}
	f()
	synctest.Wait()
	r.dir.remove()
	r.dir = image
	for _, path := range r.filesOf(image, isKeyTable) {
		r.log.suspects.Store(filepath.Base(path), true)
	}
}

// interruptCall ends a run with a crash during a call, preferably one with many steps. Memory
// continues with the state that a full open finds.
func (r *run) interruptCall(i int) {
	c := r.nextCall(i)
	for c.is(replaces) || !c.is(manySteps) && !r.oneIn(8) {
		c = r.nextCall(i)
	}
	r.note("  %s", c.name)
	r.count("interrupted call", true)
	r.crashDuring(func() { c.do(r.writer) })
	full := r.open(kv.Open, r.copyOf(r.dir))
	if cfg := full.Config(); cfg.Evict || cfg.TTL > 0 || r.timed { // the next writer has keys to remove
		r.close(r.open(kv.Open, r.dir, kv.LoadOnDemand()))
	}
	r.adopt(full)
	r.close(r.writer, r.twin, full)
}

var errInjected = errors.New("injected fault")

// doWithFailedRead makes a call, during which at times one read of a segment or a key table fails.
// It repeats a call that reports the failure.
func (l *life) doWithFailedRead(c call, h *handle) string {
	if !l.dir.isSimulated() || c.is(manySteps|replaces) || !l.oneIn(failedReadOdds) {
		return c.do(h)
	}
	disk, failing := l.dir.disk, 1+l.Int32N(pick[int32](l, 3, 12, 60))
	var reads atomic.Int32
	disk.Before(func(call crashfs.Call) {
		isRead := call.Kind == crashfs.ReadAt || call.Kind == crashfs.Open
		if isRead && strings.Contains(call.Name, ".seg") && reads.Add(1) == failing {
			disk.Fail(call.N, errInjected)
		}
	})
	got := c.do(h)
	synctest.Wait()
	disk.Before(nil)
	if reads.Load() >= failing {
		l.note("    read %d of files failed in %s", failing, c.name)
		l.count("failed read", true)
	}
	if !strings.Contains(got, errInjected.Error()) {
		return got
	}
	l.count("reported failed read", true)
	return c.do(h)
}

// damageTable removes a key table, or changes its contents.
func (l *life) damageTable() {
	const sector = 512
	synctest.Wait() // for compaction
	tables, rng := l.filesOf(l.dir, isKeyTable), l.fork()
	kind := pick(l, "remove", "truncate", "flip", "flip", "clear", "another table", "an old table")
	if len(tables) == 0 {
		return
	}
	path := tables[rng.IntN(len(tables))]
	old := l.readFile(l.dir, path)
	if len(old) == 0 {
		return
	}
	data, at := bytes.Clone(old), rng.IntN(len(old))
	l.note("  damage %s at %d: %s", path, at, kind)
	l.count("damaged table", true)
	l.log.suspects.Store(filepath.Base(path), true)
	switch kind {
	case "remove":
		require.NoError(l.t, l.dir.fs().Remove(path))
		return
	case "truncate":
		data = data[:at]
	case "flip":
		data[at] ^= 1 << rng.IntN(8)
	case "clear":
		from := at - at%sector
		clear(data[from:min(from+sector, len(data))])
	case "another table":
		data = l.readFile(l.dir, tables[rng.IntN(len(tables))])
	case "an old table": // perhaps of an earlier bucket
		data = l.oldTable
	}
	l.oldTable = old
	l.overwrite(l.dir, path, data)
}

// A tableLog receives the log of the databases, in which they name the key tables that they reject.
type tableLog struct {
	suspects sync.Map // the base names of the tables that may be damaged, in any copy of the directory
	rejected atomic.Int32
	intact   atomic.Value // a line that rejects another table, which would otherwise only cost time
}

var tableName = regexp.MustCompile(`\w+\.seg\.keys[\w.]+`)

func (g *tableLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("key table")) {
		g.rejected.Add(1)
		if _, isSuspect := g.suspects.Load(string(tableName.Find(line))); !isSuspect {
			g.intact.Store(string(line))
		}
	}
	return len(line), nil
}

// readCorruptCopy flips a bit of a segment in a copy. Each read is then right, or reports that.
func (l *life) readCorruptCopy() {
	d, rng := l.copyOf(l.dir), l.fork()
	defer d.remove()
	reads := []call{l.read(), l.read(), l.read(), l.read(), l.readOfPast(), l.read()}
	_, opts := pickOption(l, map[string]kv.OpenOption{"Live": kv.Live()})
	share := pick(l, 1, 8) // the index is at the end
	segments := l.filesOf(d, isSegment)
	if len(segments) == 0 {
		return
	}
	path := segments[rng.IntN(len(segments))]
	data := l.readFile(d, path)
	at := len(data) - 1 - rng.IntN(len(data)/share)
	data[at] ^= 1 << rng.IntN(8)
	l.overwrite(d, path, data)
	l.note("  in a copy, corrupt %s at %d", path, at)
	l.count("corrupt segment", true)

	db, err := kv.OpenReadOnly(d.path, append(opts, kv.LoadOnDemand(), kv.FileSystem(d.fs()),
		kv.SegmentSize(int64(l.segmentSize)), kv.Logger(slog.New(slog.DiscardHandler)))...)
	var b *kv.Bucket
	if err == nil {
		defer db.Close()
		b, err = db.Bucket(l.t.Context(), lifeBucket)
	}
	if errors.Is(err, kv.ErrCorrupt) || errors.Is(err, kv.ErrFormatVersion) {
		return
	}
	require.NoError(l.t, err)
	for _, c := range reads {
		if got := c.do(&handle{b, db}); !strings.Contains(got, corruptMark) {
			l.agree(c, "a corrupt copy", got)
		}
	}
}
