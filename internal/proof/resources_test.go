package proof

import (
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The limits of TestResources. The live data is the keys and values of all retained revisions, plus
// an overhead for each revision.
const (
	heapFactor      = 3
	heapPerRevision = 256
	heapSlack       = 1 << 20 // for buffers of a fixed size

	// The factor covers garbage, and the replaced segments that an open reader still needs.
	diskFactor      = 4
	diskPerRevision = 60
	diskSlack       = 256 << 10 // for the reserve, and for segments that are not full

	// diskSizeTolerance is by how much the sum of Status.DiskSize may differ from the files of the
	// buckets. It covers the manifests.
	diskSizeTolerance = 4 << 10

	// maxGoroutines is how many goroutines a busy database may run, whatever its size.
	maxGoroutines = 4

	resourceSegmentSize = 32 << 10
)

// TestResources runs continuous writers, overlapping readers and watchers, and adds bursts of keys
// that are then removed (resources_load_test.go). During and after the run, the heap, the
// goroutines and the directory must stay within the limits above.
//
// The heap belongs to the whole process. Neither this test nor its subtests may call t.Parallel:
// then package testing runs no other test at the same time.
func TestResources(t *testing.T) {
	places := map[string]func(*testing.T) resourcePlace{
		"memory":         func(*testing.T) resourcePlace { return resourcePlace{} },
		"simulated disk": func(*testing.T) resourcePlace { return resourcePlace{dir: "db", disk: crashfs.New()} },
		"directory":      func(t *testing.T) resourcePlace { return resourcePlace{dir: t.TempDir()} },
	}
	for name, newPlace := range testsize.Only(places, "simulated disk") {
		t.Run(name, func(t *testing.T) {
			var found findings
			defer found.report(t)
			for i := range max(*runs/300, 1) {
				synctest.Test(t, func(t *testing.T) {
					r := &resourceRun{t: t, seed: *seed + uint64(i), place: newPlace(t), found: &found}
					r.run()
				})
			}
		})
	}
}

// A resourcePlace is where a database is stored.
type resourcePlace struct {
	dir  string      // empty in memory
	disk *crashfs.FS // nil for a real directory, whose files can be mapped and preallocated
}

func (p resourcePlace) open() (*kv.DB, error) {
	switch {
	case p.dir == "":
		return kv.New(), nil
	case p.disk != nil:
		return kv.Open(p.dir, withKey(kv.SegmentSize(resourceSegmentSize), kv.FileSystem(p.disk))...)
	}
	return kv.Open(p.dir, withKey(kv.SegmentSize(resourceSegmentSize), kv.FileSystem(unsyncedOS{}), kv.SyncNever())...)
}

// An unsyncedOS is the real file system without fsync. Even with SyncNever, a run rotates and
// compacts hundreds of segments, and would mostly wait for the disk.
type unsyncedOS struct{ vfs.OS }

type (
	unsyncedDir    struct{ vfs.Dir }
	unsyncedFile   struct{ vfs.File }
	unsyncedMapper struct{ vfs.Mapper }
)

func (unsyncedDir) Sync() error    { return nil }
func (unsyncedFile) Sync() error   { return nil }
func (unsyncedMapper) Sync() error { return nil }

func (u unsyncedOS) Create(name string) (vfs.File, error)    { return unsynced(u.OS.Create(name)) }
func (u unsyncedOS) OpenWrite(name string) (vfs.File, error) { return unsynced(u.OS.OpenWrite(name)) }

func (u unsyncedOS) OpenDir(name string) (vfs.Dir, error) {
	dir, err := u.OS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return unsyncedDir{dir}, nil
}

func unsynced(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	if mapper, ok := file.(vfs.Mapper); ok {
		return unsyncedMapper{mapper}, nil
	}
	return unsyncedFile{file}, nil
}

// A dirSize is the total length of the files of a directory.
type dirSize struct {
	total   int64
	buckets int64 // without the files of the database itself, such as the reserve
}

func (p resourcePlace) size() (size dirSize, err error) {
	add := func(path string, bytes int64) {
		size.total += bytes
		if filepath.Dir(path) != p.dir {
			size.buckets += bytes
		}
	}
	switch {
	case p.disk != nil:
		for _, file := range p.disk.Files() {
			add(file.Name, file.Size)
		}
	case p.dir != "":
		err = filepath.Walk(p.dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() {
				add(path, info.Size())
			}
			return err
		})
	}
	return size, err
}

// A resourceRun is one run of TestResources.
type resourceRun struct {
	t     *testing.T
	seed  uint64
	place resourcePlace
	found *findings

	db                *kv.DB
	b                 *kv.Bucket
	otherHeap         int64 // before the database was opened
	allowedGoroutines int
}

func (r *resourceRun) run() {
	rng := rand.New(rand.NewPCG(r.seed, 0))
	r.otherHeap = liveHeap()
	idle := goroutines()
	r.open()
	defer func() { require.NoError(r.t, r.db.Close()) }()
	var err error
	r.b, err = r.db.CreateBucket(r.t.Context(), kv.Config{Bucket: "busy", History: uint8(1 + rng.IntN(maxSteadyHistory))})
	require.NoError(r.t, err)

	load := r.startLoad(rng)
	defer load.stop()
	r.allowedGoroutines = idle + load.goroutines + maxGoroutines
	time.Sleep(steadyTicks * loadTick)
	r.check("under steady load")
	for _, i := range rng.Perm(len(removals)) {
		r.burst(removals[i], smallBatch, "under load")
	}
	r.overflow("under load")

	load.stop()
	r.allowedGoroutines = idle
	time.Sleep(time.Hour)
	r.check("after the load")
	for _, i := range rng.Perm(len(removals)) { // no later call cleans up after these
		r.burst(removals[i], largeBatch, "when idle")
	}
	r.overflow("when idle")
	if r.place.dir != "" {
		r.expireWhileClosed()
	}
}

func (r *resourceRun) open() {
	db, err := r.place.open()
	require.NoError(r.t, err)
	r.db = db
}

// burst writes many keys in batches, and removes them.
func (r *resourceRun) burst(how removal, batch int, when string) {
	last := r.writeBurst(r.b, batch, how.ttl)
	r.check("at the peak of a burst " + when)
	require.NoError(r.t, how.remove(r.t.Context(), r.b, last))
	time.Sleep(how.ttl + steadyTicks*loadTick)
	r.check("after " + how.name + " " + when)
	r.requireBurstRemoved()
}

// overflow lets the bucket evict: first most of a burst at once, and then a key for each new key.
func (r *resourceRun) overflow(when string) {
	ctx := r.t.Context()
	unlimited := r.b.Config()
	evicting := unlimited
	evicting.MaxBytes = evictingMaxBytes
	evicting.Evict = true

	r.writeBurst(r.b, smallBatch, 0)
	_, err := r.db.UpdateBucket(ctx, evicting)
	require.NoError(r.t, err)
	time.Sleep(steadyTicks * loadTick)
	r.check("after lowering MaxBytes " + when)

	last := r.writeBurst(r.b, smallBatch, 0)
	time.Sleep(steadyTicks * loadTick)
	r.check("after evicting writes " + when)
	require.LessOrEqual(r.t, r.liveData().Bytes, evicting.MaxBytes)

	require.NoError(r.t, eraseBurst(ctx, r.b, last))
	_, err = r.db.UpdateBucket(ctx, unlimited)
	require.NoError(r.t, err)
}

// expireWhileClosed lets a burst expire in a bucket that is not used after Open.
func (r *resourceRun) expireWhileClosed() {
	unused, err := r.db.CreateBucket(r.t.Context(), kv.Config{Bucket: "unused"})
	require.NoError(r.t, err)
	r.writeBurst(unused, smallBatch, time.Minute)
	require.NoError(r.t, r.db.Close())
	r.b = nil
	time.Sleep(time.Hour)
	r.open()
	time.Sleep(time.Hour)
	r.check("after expiry in an unused bucket")
	r.requireBurstRemoved()
}

// liveData returns the sums of the statuses of all buckets.
func (r *resourceRun) liveData() (sum kv.Status) {
	statuses, err := r.db.Buckets(r.t.Context())
	require.NoError(r.t, err)
	for _, status := range statuses {
		sum.Bytes += status.Bytes
		sum.Values += status.Values
		sum.DiskSize += status.DiskSize
	}
	return sum
}

// requireBurstRemoved makes sure that the limits are those of the steady load.
func (r *resourceRun) requireBurstRemoved() {
	require.LessOrEqual(r.t, r.liveData().Values, steadyKeys*maxSteadyHistory, "seed %d", r.seed)
}

// check compares the resources with their limits. The clock stands still and all other goroutines
// are blocked while it measures, so the result does not depend on the speed of the machine.
func (r *resourceRun) check(when string) {
	// Measure first, because asking for the status of a bucket can make it clean up.
	size := r.settledSize().total
	heap := liveHeap() - r.otherHeap
	if excess := goroutines() - r.allowedGoroutines; excess > 0 {
		r.found.add("goroutines "+when, r.seed, "%d more than the limit", excess)
	}

	r.liveData() // loads the buckets
	files := r.settledSize().buckets
	live := r.liveData()
	revisions := int64(live.Values)
	r.t.Logf("%s: %d revisions of %d KiB, heap %d KiB, directory %d KiB, DiskSize %d KiB",
		when, revisions, live.Bytes>>10, heap>>10, size>>10, live.DiskSize>>10)
	if r.place.disk == nil { // a simulated disk keeps its files on the heap, even removed ones
		r.checkLimit("heap "+when, heap, live.Bytes+revisions*heapPerRevision, heapFactor, heapSlack)
	}
	r.checkLimit("directory "+when, size, live.Bytes+revisions*diskPerRevision, diskFactor, diskSlack)
	if max(files-live.DiskSize, live.DiskSize-files) > diskSizeTolerance {
		r.found.add("DiskSize "+when, r.seed, "%d KiB, but the files of the buckets have %d KiB", live.DiskSize>>10, files>>10)
	}
}

func (r *resourceRun) checkLimit(check string, used, live, factor, slack int64) {
	if limit := factor*live + slack; used > limit {
		r.found.add(check, r.seed, "%d KiB for %d KiB of live data; the limit is %d KiB", used>>10, live>>10, limit>>10)
	}
}

// settledSize waits for background work, and returns the size of the directory.
func (r *resourceRun) settledSize() dirSize {
	synctest.Wait()
	size, err := r.place.size()
	require.NoError(r.t, err)
	return size
}

// liveHeap returns the bytes of reachable objects.
func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its objects for one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
